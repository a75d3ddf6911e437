// The workflows, and the switch for automation.

import { offerButtons } from "../orders/offer.js";
import { toList } from "../parts/address.js";
import { html } from "../parts/dom.js";
import { filters, table } from "../parts/layout.js";
import { state } from "../parts/states.js";
import { prose } from "../parts/text.js";
import { list } from "./lists.js";

/** @type {Map<string, Tone>} */
const TONES = new Map([
  ["blocked", "critical"],
  ["holding", "warning"],
]);

/** @param {Rehearsal} rehearsal */
function nextOutage({ lost, result, within_seconds, why, by_design, trusted }) {
  /** @type {Record<Rehearsal["result"], {tone: Tone, caption: string}>} */
  const results = {
    recovers: { tone: "good", caption: `recovers unattended within ${within_seconds} s` },
    asks: { tone: "notice", caption: "will ask" },
    unknown: { tone: "notice", caption: "unknown" },
    fails: by_design
      ? { tone: "warning", caption: "no automatic failover" }
      : { tone: "critical", caption: "will not recover" },
  };
  const what = lost.writer_of ? `the writer of \`${lost.writer_of}\`` : lost.region;
  const notes = [why && `If ${what} is lost: ${why}`, trusted && `Taken on trust: ${trusted.join("; ")}`];
  return [state(results[result]), notes.map((note) => note && html("div", { class: "quiet" }, prose(note)))];
}

/** @param {Workflows} data @param {Context} context */
export function workflows({ workflows, automation, offers }, { address }) {
  const rows = table(workflows.rows, [
    ["Workflow", ({ name }) => html("a", { href: toList("executions", { q: name }) }, name), "name"],
    ["Trigger", ({ view }) => view && state({ tone: TONES.get(view.state) ?? "notice", caption: view.state }), "short"],
    ["Starts when", ({ view }) => view && prose([view.trigger, view.words].filter(Boolean).join(" · ")), "long quiet"],
    ["Next outage", ({ view }) => view?.rehearsal && nextOutage(view.rehearsal), "long"],
    ["Orders", (row) => offerButtons(row.offers)],
  ]);
  const line = automation.enabled
    ? "Automation is on."
    : prose(`Workflows cannot run: ${automation.because.join("; ")}`);
  const controls = filters(address, "state", { blocked: "Blocked", holding: "Holding", ran: "Ran" });
  return list("Workflows", workflows, address, controls, rows, [line, offerButtons(offers)]);
}
