// Shows what the daemon's API says. Texts from outside are only ever set as text.
"use strict";

const EVERY = 2000;
const SIGNS = { good: "●", bad: "✖", odd: "▲" };

const HEALTH = { healthy: "good", degraded: "odd", unknown: "odd" };
const STANDING = { quorum: "good", degraded: "odd", unknown: "odd", electing: "odd", recovering: "odd" };
const STAGE = { applied: "good", vouched: "good", skipped: "odd", deferred: "odd", waiting: "odd", running: "odd" };

// An element with its attributes and children.
function make(tag, attributes, ...children) {
  const svg = ["g", "circle", "text", "title"].includes(tag);
  const element = svg ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes || {})) element.setAttribute(name, value);
  element.append(...children.flat().filter((child) => child !== null && child !== undefined && child !== ""));
  return element;
}

const state = (kind, words) => make("span", { class: `state ${kind}` }, `${SIGNS[kind]} ${words}`);
const count = (number, what) => `${number} ${what}${number === 1 ? "" : "s"}`;
const plain = (word) => word.replaceAll("_", " ");

function ago(then) {
  const seconds = Math.max(0, Math.round((now - new Date(then)) / 1000));
  for (const [size, unit] of [[86400, "d"], [3600, "h"], [60, "min"]])
    if (seconds >= size) return `${Math.floor(seconds / size)} ${unit}`;
  return `${seconds} s`;
}
const since = (then) => (then ? make("time", { datetime: then, title: then }, `for ${ago(then)}`) : null);

// A <details> element that stays open when its section is rebuilt.
function details(key, title, ...children) {
  const element = make("details", { "data-key": key }, make("summary", {}, title), ...children);
  element.open = open.has(key);
  element.addEventListener("toggle", () => (element.open ? open.add(key) : open.delete(key)));
  return element;
}

const open = new Set();
const shown = new Map();
let now = new Date();

// Fills a section. Unchanged content is left alone, to keep the scroll position and the selection.
function fill(id, children) {
  const section = document.getElementById(id);
  const into = section.querySelector(":scope > div");
  const made = make("div", {}, ...children);
  section.hidden = children.length === 0;
  if (shown.get(id) === made.innerHTML) return;
  shown.set(id, made.innerHTML);
  const focused = document.activeElement?.closest?.("details")?.dataset.key;
  into.replaceChildren(...made.childNodes);
  if (focused) into.querySelector(`details[data-key="${CSS.escape(focused)}"] > summary`)?.focus();
}

function region(region) {
  const kind = HEALTH[region.health] || "bad";
  const broken = region.checks.filter((check) => check.verdict !== "pass");
  const first = broken[0];
  const check = (check) =>
    make("li", { class: check.verdict === "pass" ? "" : check.verdict === "fail" ? "bad" : "odd" },
      make("b", {}, `${check.layer}: ${check.verdict} `), `${check.name}: ${check.reason}`);
  return make("article", { class: kind },
    make("h3", {}, region.name),
    state(kind, plain(region.health)), " ", since(region.since),
    kind === "good" ? null : make("p", {}, region.why),
    region.duty === "active" ? null : make("p", {}, `${plain(region.duty)}: ${region.duty_why || ""}`),
    first && kind === "good" ? make("p", { class: "quiet" }, `${first.name}: ${first.reason}`) : null,
    region.obligations.map((owed) => make("p", {}, `open obligation: ${owed}`)),
    details(`region ${region.name}`, broken.length ? `${broken.length} of ${count(region.checks.length, "check")} do not pass` : count(region.checks.length, "check"),
      make("ul", {}, [...broken, ...region.checks.filter((check) => check.verdict === "pass")].map(check))));
}

function map(regions) {
  const placed = regions.filter((region) => region.location);
  const svg = document.getElementById("map");
  svg.toggleAttribute("hidden", placed.length === 0);
  const dot = ({ name, health, location }) => {
    const [x, y] = [(location.longitude + 180) * 2, (84 - location.latitude) * 2];
    const kind = HEALTH[health] || "bad";
    const left = x > 600;
    return make("g", { class: kind },
      make("circle", { cx: x, cy: y, r: kind === "good" ? 5 : 7 }),
      make("text", { x: left ? x - 10 : x + 10, y: y + 4, "text-anchor": left ? "end" : "start" },
        kind === "good" ? name : `${SIGNS[kind]} ${name}: ${plain(health)}`));
  };
  svg.querySelector("g").replaceChildren(...placed.map(dot));
  svg.setAttribute("aria-label", `A map: ${placed.map(({ name, health }) => `${name} is ${plain(health)}`).join(", ")}`);
}

function service(service) {
  const whole = service.answers.reduce((sum, [, share]) => sum + (share || 1), 0);
  const bar = make("div", { class: "bar", "aria-hidden": "true" }, service.answers.map(([, share]) => {
    const part = make("i");
    part.style.width = `${((share || 1) / whole) * 100}%`;
    return part;
  }));
  const to = service.answers.map(([region, share]) => {
    const alone = service.answers.length === 1 || !share;
    return alone ? region : `${region} ${Math.round((share / whole) * 100)} %`;
  });
  const kind = service.answers.length ? "good" : "bad";
  return make("article", { class: kind },
    make("h3", {}, service.name),
    make("p", {}, state(kind, to.join(" · ") || "no region"), make("span", { class: "quiet" }, ` · TTL ${service.ttl} s`)),
    service.answers.length > 1 ? bar : null,
    details(`service ${service.name}`, service.rule,
      make("p", {}, service.names.join(", ")),
      make("ul", {}, service.regions.map((one) => make("li", {}, make("b", {}, `${one.region}: `), one.words)))));
}

function cluster(group) {
  const kind = STANDING[group.standing] || "bad";
  const reports = (group.evidence && group.evidence.told) || [];
  return make("article", { class: kind },
    make("h3", {}, group.name, make("span", { class: "quiet" }, ` ${group.kind}`)),
    state(kind, plain(group.standing)),
    make("p", {}, group.reason),
    make("ul", { class: "voters", "aria-label": "Voters" }, reports.map((voter) =>
      make("li", { title: voter.words }, `${voter.voter.replace(/^\w+:\/\//, "")}: ${plain(voter.says)}`))));
}

function execution(view) {
  const over = Boolean(view.ended);
  const kind = view.state === "succeeded" ? "good" : view.state === "failed" ? "bad" : "odd";
  const stage = (stage) => {
    const kind = STAGE[stage.state] || "bad";
    return make("li", { title: stage.why || "" }, state(kind, `${stage.name}: ${plain(stage.state)}`));
  };
  return make("article", { class: kind },
    make("h3", {}, `${view.workflow}: ${view.deactivate} → ${view.activate}`),
    state(kind, plain(view.state)), " ",
    make("time", { datetime: view.started, title: view.started }, `${ago(view.started)} ago`),
    over ? null : make("p", {}, view.headline || ""),
    make("ol", { class: "stages", "aria-label": "Stages" }, view.stages.map(stage)),
    make("p", {}, make("a", { href: `v1/executions/${encodeURIComponent(view.id)}/report` }, "What happened, and why")));
}

const decisions = (view) => (view.decisions || []).map((decision) =>
  make("article", {},
    make("h3", {}, `${view.workflow}${decision.stage ? `, stage ${decision.stage}` : ""}`),
    make("p", {}, decision.what),
    make("pre", {}, make("code", {}, (decision.commands || []).join("\n")))));

const databaseAlert = (alert) =>
  make("article", { class: "bad" },
    make("h3", {}, `${alert.cluster}: ${plain(alert.kind)}`),
    make("p", {}, alert.what),
    alert.command ? make("pre", {}, make("code", {}, alert.command)) : null);

const stall = (stall) =>
  make("article", { class: "bad" },
    make("h3", {}, `${stall.workflow} has not failed over from ${stall.region}`),
    make("p", {}, stall.why),
    make("pre", {}, make("code", {}, stall.command)));

function site(site) {
  const kind = site.away_since || site.blind || site.copy || !site.connected ? "bad" : site.differs?.length ? "odd" : "good";
  const words = site.away_since ? "away" : site.blind ? "blind" : !site.connected ? (site.here ? "cannot reach the shared store" : "unknown") : "connected";
  return make("article", { class: kind },
    make("h3", {}, site.name, make("span", { class: "quiet" }, site.here ? " (this one)" : "")),
    state(kind, words), site.leads ? " leads" : "",
    site.copy ? make("p", {}, `its copy of the shared state: ${site.copy}`) : null,
    (site.differs || []).map((what) => make("p", {}, what)));
}

function summary(status, executions) {
  const bad = status.regions.filter(({ health }) => health !== "healthy");
  const waits = executions.filter((view) => view.decisions?.length).length;
  const said = [];
  if (status.blind) said.push(`this site is blind: ${status.blind}`);
  if (bad.length) said.push(bad.map(({ name, health }) => `${name} is ${plain(health)}`).join(", "));
  else said.push(status.regions.length ? `All ${count(status.regions.length, "region")} healthy` : "No region is configured");
  for (const { cluster, kind } of status.database_alerts || []) said.push(`${cluster}: ${plain(kind)}`);
  for (const one of status.protection || []) if (one.protected === false) said.push(`${one.cluster} is unprotected`);
  for (const { workflow } of status.stalls || []) said.push(`${workflow} is stalled`);
  if (status.store_behind) said.push("etcd has lost shared state");
  if (waits) said.push(`${waits} workflow${waits > 1 ? "s wait" : " waits"} for an operator`);
  if (!status.serving && status.mode !== "observe") said.push("DNS is not served");
  if (status.mode === "act" && !status.automation.enabled) said.push("automation is off");
  return said.join("; ");
}

async function refresh() {
  try {
    const ask = async (path) => {
      const answer = await fetch(path, { cache: "no-store" });
      if (!answer.ok) throw new Error(`the daemon answers ${answer.status}`);
      return answer.json();
    };
    const [status, executions] = await Promise.all([ask("v1/status"), ask("v1/executions")]);
    now = new Date(status.at);
    const newest = executions.slice().reverse();
    showSummary(summary(status, executions));
    document.getElementById("site").textContent = `${status.site} · ${status.mode} · ${status.version}`;
    map(status.regions);
    const alerts = [...(status.stalls || []).map(stall), ...(status.database_alerts || []).map(databaseAlert)];
    fill("decisions", [...alerts, ...newest.flatMap(decisions)]);
    const worst = (one) => ["bad", "odd", "good"].indexOf(HEALTH[one.health] || "bad");
    fill("regions", status.regions.slice().sort((a, b) => worst(a) - worst(b)).map(region));
    fill("services", status.services.map(service));
    fill("clusters", status.groups.map(cluster));
    fill("executions", newest.slice(0, 20).map(execution));
    fill("sites", (status.sites || []).map(site));
  } catch (why) {
    showSummary(`The daemon does not answer; this is its last known state (${why.message})`);
  }
}

function showSummary(words) {
  const summary = document.getElementById("summary");
  if (summary.textContent !== words) summary.textContent = words;
  document.title = `${words} · Pointsman`;
}

// A hidden page sends no requests.
async function run() {
  if (!document.hidden) await refresh();
  setTimeout(run, EVERY);
}
document.addEventListener("visibilitychange", () => document.hidden || refresh());
run();
