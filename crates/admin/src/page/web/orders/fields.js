// The fields with which an operator adjusts an order, and the order that they result in.

import { html } from "../parts/dom.js";

/** @type {[number, string][]} */
const SPANS = [
  [15, "after 15 minutes"],
  [60, "after 1 hour"],
  [4 * 60, "after 4 hours"],
  [12 * 60, "after 12 hours"],
  [24 * 60, "after 1 day"],
  [48 * 60, "after 2 days"],
];
const MINUTES_DEFAULT = 60;
/** The field of an order for each flag that a preview can name. */
const OVERRIDES = new Map([
  ["--even-if-empty", "even_if_empty"],
  ["--even-if-unfit", "even_if_unfit"],
  ["--even-if-standby", "even_if_standby"],
  ["--even-if-contradictory", "even_if_contradictory"],
  ["--even-if-overloaded", "even_if_overloaded"],
]);

/** @param {Offer} offer */
export function fields({ what, may_expire }) {
  const share = (/** @type {[string, number]} */ [region, value]) => {
    const limits = { type: "number", inputmode: "numeric", min: 0, max: 1e6, required: "required" };
    return html("label", {}, html("span", {}, region), html("input", { class: "portion", ...limits, value }));
  };
  const option = (/** @type {[number, string]} */ [value, label]) =>
    html("option", { value, selected: value === MINUTES_DEFAULT && "selected" }, label);
  const never = "dial" in what && option([0, "when it is released"]);
  return [
    "dial" in what &&
      html("div", { class: "shares" }, html("h3", {}, "Shares"), Object.entries(what.dial.shares).map(share)),
    may_expire && html("label", { class: "field" }, "Ends", html("select", {}, SPANS.map(option), never)),
  ];
}

/**
 * The offer with the values of its fields; `null` if one is not valid.
 * @param {Offer} offer @param {Element} form @param {Set<string>} flags the guards to override
 * @param {number} from the time from which an expiry counts @returns {object | null}
 */
export function adjusted({ what }, form, flags, from) {
  const inputs = [...form.querySelectorAll("input")].filter((input) => input.matches(".portion"));
  if (!inputs.every((input) => input.validity.valid)) return null;
  /** @type {Record<string, unknown>} */
  const changes = {};
  if ("dial" in what) {
    const shares = Object.keys(what.dial.shares).map((region, position) => [region, inputs[position]?.valueAsNumber]);
    changes.shares = Object.fromEntries(shares.filter(([, share]) => share));
  }
  const minutes = Number(form.querySelector("select")?.value);
  if (minutes) changes.expires = new Date(Math.floor(from / 1000 + minutes * 60) * 1000).toISOString();
  for (const [flag, field] of OVERRIDES) if (flags.has(flag)) changes[field] = true;
  return Object.fromEntries(Object.entries(what).map(([kind, order]) => [kind, { ...order, ...changes }]));
}
