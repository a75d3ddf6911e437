// A list of problems.

import { actions } from "./actions.js";
import { toSubject } from "./address.js";
import { html } from "./dom.js";
import { panel } from "./layout.js";
import { badge } from "./states.js";
import { prose } from "./text.js";

/** @param {Problem[]} problems */
export const problemList = (problems) => html("ul", { class: "problems" }, problems.map(item));

/** The problems on the page of one item. @param {Problem[]} problems */
export const problemPanel = (problems) => problems.length > 0 && panel("Problems", null, problemList(problems));

/** @param {Problem} problem */
function item({ severity, about, summary, detail, commands, needs_operator }) {
  const href = toSubject(about);
  const title = href && href !== location.hash ? html("a", { href }, prose(summary)) : prose(summary);
  return html(
    "li",
    { class: needs_operator && "waits" },
    badge({ tone: severity, words: severity }),
    html("h3", {}, title),
    detail && html("p", {}, prose(detail)),
    actions(commands),
  );
}
