// Shows the view that the address names, keeps it current, and reacts to the keyboard and to clicks.

import { copy } from "./parts/actions.js";
import { changed, current, toList } from "./parts/address.js";
import { fixed, html, update } from "./parts/dom.js";
import { revealSection, showFrame } from "./parts/frame.js";
import { empty } from "./parts/layout.js";
import { poll } from "./parts/poll.js";
import { prose } from "./parts/text.js";
import { cluster } from "./views/cluster.js";
import { execution } from "./views/execution.js";
import * as lists from "./views/lists.js";
import { overview } from "./views/overview.js";
import { region } from "./views/region.js";
import { service } from "./views/service.js";

/** @type {View} */
const OVERVIEW = { route: "overview", title: "Overview", render: overview };
/** By section; a trailing slash stands for the name of an item. @type {Map<string, View>} */
const VIEWS = new Map([
  ["problems", { route: "problems", title: "Problems", render: lists.problems }],
  ["regions", { route: "regions", title: "Regions", render: lists.regions }],
  ["services", { route: "services", title: "Services", render: lists.services }],
  ["clusters", { route: "clusters", title: "Clusters", render: lists.clusters }],
  ["executions", { route: "executions", title: "Executions", render: lists.executions }],
  ["timeline", { route: "timeline", title: "Timeline", render: lists.timeline }],
  ["search", { route: "search", title: "Search", render: lists.search }],
  ["regions/", { route: "region", title: "Region", render: region }],
  ["services/", { route: "service", title: "Service", render: service }],
  ["clusters/", { route: "cluster", title: "Cluster", render: cluster }],
  ["executions/", { route: "execution", title: "Execution", render: execution }],
]);
/** How long after the last key a search is sent. */
const TYPING_PAUSE = 120;
/** The age from which a view counts as stale, even if no request has failed. Hidden and suspended pages send none. */
const STALE_AFTER = 7000;

const main = fixed("main");
const search = /** @type {HTMLInputElement} */ (fixed("#search"));
/** @type {import("./parts/frame.js").Contact} */
const contact = { head: null, received: Date.now(), failure: null };
/** The address whose data is shown. @type {Address | null} */
let shown = null;
let typing = 0;

/** @param {Address} address */
const viewOf = ({ section, name }) => VIEWS.get(name ? `${section}/` : section) ?? OVERVIEW;

function refreshFrame() {
  const address = current();
  const view = viewOf(address);
  if (Date.now() - contact.received > STALE_AFTER) contact.failure ??= "waiting for an answer";
  showFrame(view === OVERVIEW ? "" : address.section, address.name ?? view.title, contact);
}

/** @param {Address} address @param {Child} content */
function show(address, content) {
  const isOtherView = shown && (shown.section !== address.section || shown.name !== address.name);
  if (isOtherView) main.replaceChildren();
  update(main, content);
  if (shown && (isOtherView || shown.parameters.get("offset") !== address.parameters.get("offset"))) scrollTo(0, 0);
  if (isOtherView && document.activeElement !== search) main.focus({ preventScroll: true });
  shown = address;
}

function load() {
  const address = current();
  const view = viewOf(address);
  const query = new URLSearchParams(address.parameters);
  if (address.name) query.set("name", address.name);
  if (document.activeElement !== search) search.value = address.section === "search" ? (query.get("q") ?? "") : "";
  refreshFrame();
  revealSection();
  poll(`v1/page/${view.route}?${query}`, (result) => {
    if ("failed" in result) {
      contact.failure = result.failed;
      // Another view's content must not stay under this address.
      if (shown?.hash !== address.hash) show(address, empty("This view cannot be loaded until the daemon answers."));
    } else if ("refused" in result) {
      Object.assign(contact, { head: null, received: Date.now(), failure: null });
      show(address, [html("header", { class: "heading" }, html("h1", {}, "Not found")), empty(prose(result.refused))]);
    } else {
      const { head, view: data } = result.reply;
      // After an upgrade, these scripts may not understand the data.
      if (contact.head && contact.head.version !== head.version) return location.reload();
      show(address, view.render(data, { address, head, now: Date.parse(head.at) }));
      Object.assign(contact, { head, received: Date.now(), failure: null });
    }
    refreshFrame();
  });
}

/** Puts a typed text into the address. Only the first key of a search adds to the browser's history. @param {Event} event */
function typed({ target }) {
  if (!(target instanceof HTMLInputElement)) return;
  const [address, q] = [current(), target.value];
  if (target === search && address.section !== "search") history.pushState(null, "", toList("search", { q }));
  else history.replaceState(null, "", changed(address, { q }));
  clearTimeout(typing);
  typing = setTimeout(load, TYPING_PAUSE);
}

/** @param {KeyboardEvent} event */
function pressed(event) {
  if (event.key === "/" && !(event.target instanceof HTMLInputElement)) {
    event.preventDefault();
    search.focus();
    search.select();
  } else if (event.key === "Enter" && event.target instanceof HTMLInputElement) {
    event.preventDefault();
    /** @type {HTMLElement | null} */ (main.querySelector("td a, li a"))?.focus();
  }
}

/** @param {MouseEvent} event */
function clicked({ target }) {
  if (!(target instanceof Element)) return;
  if (target.matches("button.copy")) copy(target);
  if (target.matches("#skip")) main.focus();
}

addEventListener("hashchange", load);
addEventListener("input", typed);
addEventListener("keydown", pressed);
addEventListener("click", clicked);
document.addEventListener("visibilitychange", () => (document.hidden ? refreshFrame() : load()));
setInterval(refreshFrame, 1000);
load();
