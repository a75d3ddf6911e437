// Names the orders that the daemon offers, and shows them as buttons.

import { html } from "../parts/dom.js";

/** @param {Order} what @returns {{verb: string, title: string}} */
export function describe(what) {
  const named = (/** @type {string} */ verb, /** @type {string} */ name) => ({ verb, title: `${verb} ${name}` });
  if ("override" in what) return named("Drain", what.override.region);
  if ("release" in what) return named("Release", what.release.region);
  if ("dial" in what) return named("Dial", what.dial.service);
  if ("release_dial" in what) return { verb: "Release", title: `Release the dial of ${what.release_dial.service}` };
  return named(what.steer.word === "approve" ? "Approve" : "Decline", what.steer.of.execution);
}

/** @param {Offer[]} offers */
export function offerButtons(offers) {
  const button = (/** @type {Offer} */ offer) => {
    const { verb, title } = describe(offer.what);
    // The encoding keeps `html` from rewriting invisible characters.
    const data = encodeURIComponent(JSON.stringify(offer));
    return html("button", { type: "button", "data-offer": data }, `${"steer" in offer.what ? verb : title}…`);
  };
  return offers.length > 0 && html("div", { class: "offers" }, offers.map(button));
}

/** A copy of a button's offer, which no refresh changes. @param {Element} element @returns {Offer | null} */
export function offerOf(element) {
  const data = element.getAttribute("data-offer");
  return data ? JSON.parse(decodeURIComponent(data)) : null;
}
