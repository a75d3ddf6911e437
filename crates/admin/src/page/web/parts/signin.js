// The form that asks for a token.

import { html } from "./dom.js";
import { mayUseToken } from "./request.js";
import { prose } from "./text.js";

/** @param {string | null} why what was wrong with the last credential */
export function signInForm(why) {
  const panel = (/** @type {Child[]} */ ...content) => html("form", { id: "signin", class: "panel" }, content);
  if (!mayUseToken) {
    const text =
      "This page needs a login, but anyone on the network could read a token that is sent to this address. " +
      "Open the address of `listen.api`, or set `api.http.tls`.";
    return panel(html("h1", {}, "Sign-in needs HTTPS"), html("p", {}, prose(text)));
  }
  // The field has no name, so that no submission can put the token into an address. A header allows only ASCII.
  const field = html("input", {
    id: "token",
    type: "password",
    required: "required",
    pattern: "\\s*[!-~]+\\s*",
    title: "A token starts with pointsman_ and has no spaces.",
    placeholder: "pointsman_…",
    autocomplete: "current-password",
  });
  return panel(
    html("h1", {}, "Sign in"),
    html("p", { class: "quiet" }, `to Pointsman at ${location.host}`),
    why && html("p", { class: "callout critical", role: "alert" }, html("b", {}, "Not signed in: "), prose(why)),
    html("label", { class: "field" }, "Token", field),
    html("button", { class: "primary" }, "Sign in"),
    html(
      "p",
      { class: "quiet" },
      prose("The token stays in this tab until you sign out. `pointsman api token` creates one."),
    ),
  );
}
