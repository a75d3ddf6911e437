// A list of flips, orders and executions.

import { toSubject } from "./address.js";
import { html } from "./dom.js";
import { empty } from "./layout.js";
import { clock, prose, time } from "./text.js";

/** @param {Happening[]} entries @param {number} now */
export function timelineList(entries, now) {
  const item = (/** @type {Happening} */ { at, severity, about, summary, detail }) =>
    html(
      "li",
      {},
      time(at, clock(at, now)),
      html("span", { class: `state ${severity ?? "good"}` }),
      html("div", {}, html("a", { href: toSubject(about) }, prose(summary)), detail && html("p", {}, prose(detail))),
    );
  if (entries.length === 0) return empty("Nothing has happened yet.");
  return html("ol", { class: "timeline" }, entries.map(item));
}
