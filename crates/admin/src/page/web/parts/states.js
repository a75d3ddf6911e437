// The colour and the words of each state. Colour is never the only indicator: each tone also has a shape.

import { html } from "./dom.js";
import { plain } from "./text.js";

/** @type {Record<Condition, State>} */
export const CONDITIONS = {
  no_answer: { tone: "critical", words: "no answer" },
  unhealthy_region: { tone: "critical", words: "unhealthy region" },
  short_pool: { tone: "critical", words: "pool below minimum" },
  drained_region: { tone: "warning", words: "drained region" },
  own_checks: { tone: "warning", words: "checks do not pass" },
  degraded_region: { tone: "warning", words: "degraded region" },
  unknown: { tone: "notice", words: "health unknown" },
  served: { tone: "good", words: "served" },
};

/** A state in a table. @param {State} state */
export const state = ({ tone, words }) => html("span", { class: `state ${tone}` }, words);

/** A state next to a heading. @param {State} state */
export const badge = ({ tone, words }) => html("span", { class: `badge ${tone}` }, words);

/** The duty comes first, so that a drained region does not read as healthy. @param {RegionRow} region @returns {State} */
export function ofRegion({ severity, health, duty }) {
  const words = [duty !== "active" && duty, (health !== "healthy" || duty === "active") && plain(health)];
  return { tone: severity ?? "good", words: words.filter(Boolean).join(", ") };
}

/** @param {Severity | null} severity @param {string | null} standing @returns {State} */
export const ofGroup = (severity, standing) => ({ tone: severity ?? "good", words: plain(standing ?? "not probed") });

/** @param {ClusterRow} cluster @returns {State} */
export function ofCluster({ severity, standing }) {
  // A database with all its voters can still have an alert, or be unprotected.
  if (severity && standing === "quorum")
    return { tone: severity, words: severity === "critical" ? "alert" : "at risk" };
  return ofGroup(severity, standing);
}

/** @param {boolean | null} isProtected @returns {State} */
export function ofProtection(isProtected) {
  if (isProtected) return { tone: "good", words: "protected" };
  return { tone: "warning", words: isProtected === null ? "unknown" : "unprotected" };
}

/** @param {Check} check @returns {State} */
export function ofCheck({ verdict, unknown_for }) {
  if (verdict === "fail") return { tone: "critical", words: "fails" };
  if (verdict === "unknown" || unknown_for !== undefined) return { tone: "warning", words: "unknown" };
  return { tone: "good", words: "passes" };
}

/** @param {ExecutionRow} execution @returns {State} */
export function ofExecution({ state, waits_for_operator }) {
  if (state === "failed" || state === "failing") return { tone: "critical", words: state };
  if (waits_for_operator) return { tone: "warning", words: "needs an operator" };
  if (state === "succeeded") return { tone: "good", words: state };
  return {
    tone: state === "succeeded_with_exceptions" || state === "paused" ? "warning" : "notice",
    words: plain(state),
  };
}

/** @param {Stage} stage @param {boolean} isOver whether its execution has ended @returns {State} */
export function ofStage({ state }, isOver) {
  switch (state) {
    case "applied":
    case "vouched":
      return { tone: "good", words: state };
    case "failed":
    case "declined":
    case "fenced":
    case "unresolved":
      return { tone: "critical", words: state };
    case "waiting":
      return { tone: "notice", words: isOver ? "not started" : state };
    case "asking":
      return isOver ? { tone: "notice", words: "not answered" } : { tone: "warning", words: state };
    default:
      return { tone: state === "running" || state === "skipped" ? "notice" : "warning", words: plain(state) };
  }
}
