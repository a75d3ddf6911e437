// One execution: what it needs, what it has lost, and how far each stage is.

import { callout, message } from "../orders/preview.js";
import { actionPanel } from "../parts/actions.js";
import { toItem } from "../parts/address.js";
import { html } from "../parts/dom.js";
import { bar, facts, heading, link, panel, quiet, table } from "../parts/layout.js";
import { problemList } from "../parts/problems.js";
import { ofExecution, ofStage, state } from "../parts/states.js";
import { describeCause } from "../parts/tables.js";
import { ago, clock, prose, span } from "../parts/text.js";

/** @param {ExecutionItem} item @param {Context} context */
export function execution({ row, execution, problems, commands, losses }, { address, head, now }) {
  const moment = (/** @type {string} */ at) => [`${clock(at, now)} UTC, `, ago(at, now)];
  const lost = losses.map(({ summary, loss }) => {
    const tone = loss.transactions > 0 || loss.at_least ? "critical" : "good";
    return html("div", {}, html("b", { class: `toned ${tone}` }, prose(summary)), " ", quiet(loss.detail));
  });
  const details = facts([
    ["Now", execution.headline && prose(execution.headline)],
    ["Lost commits", lost.length > 0 && lost],
    ["Reason", problems.length === 0 && execution.why && prose(execution.why)],
    ["Still open", execution.stays_because && prose(execution.stays_because)],
    ["Cause", [describeCause(row.cause), "flip" in row.cause && `: ${row.cause.flip.why}`]],
    ["Started", moment(row.started)],
    ["Ended", row.ended && moment(row.ended)],
    ["Site", execution.owner],
  ]);
  const href = head.login ? toItem("reports", row.id) : `v1/executions/${encodeURIComponent(row.id)}/report`;
  const report = html("a", { href }, "Incident report");
  const linked = address.parameters.get("question");
  const isGone = linked && !problems.some(({ question }) => question === linked);
  const instead = problems.some(({ question }) => question)
    ? "The question below is another one."
    : "It has been answered, or has ended.";
  const line = [`Workflow ${execution.workflow}, from `, link("regions", row.from), " to ", link("regions", row.to)];
  return [
    heading("Executions", row.id, ofExecution(row), line),
    isGone && callout("warning", "The question in this link is no longer asked", message(instead)),
    problems.length > 0 && panel("Needs an operator", null, problemList(problems, linked)),
    panel("Details", report, details),
    panel("Stages", null, stageTable(execution.stages, row, now)),
    actionPanel(commands),
  ];
}

/** @param {Stage[]} stages @param {ExecutionRow} row @param {number} now */
function stageTable(stages, row, now) {
  const [start, end] = [Date.parse(row.started), row.ended ? Date.parse(row.ended) : now];
  const isOver = row.ended !== null;
  const duration = (/** @type {Stage} */ stage) => {
    if (!stage.began) return null;
    const [began, ended] = [Date.parse(stage.began), stage.ended ? Date.parse(stage.ended) : end];
    const share = (/** @type {number} */ at) => (at - start) / Math.max(1, end - start);
    const caption = ended - began < 1000 ? `${Math.max(0, ended - began)} ms` : span(ended - began);
    return html("div", { class: "share" }, bar(share(began), share(ended + 1), ofStage(stage, isOver).tone), caption);
  };
  const remark = (/** @type {Stage} */ { why, waits_for, attempts }) => {
    const remarks = [
      why,
      !isOver && waits_for && `waits for ${waits_for.join(", ")}`,
      attempts > 1 && `${attempts} attempts`,
    ];
    return prose(remarks.filter(Boolean).join(" · "));
  };
  return table(stages, [
    ["Stage", (stage) => stage.name, "name"],
    ["State", (stage) => state(ofStage(stage, isOver)), "short"],
    ["Agent", (stage) => stage.agent, "short quiet minor"],
    ["Duration", duration, "short"],
    ["Last message", remark, "long quiet"],
  ]);
}
