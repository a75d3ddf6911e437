// Measures the round-trip time from a visitor's browser to each region, for `pointsman latency build`.
// Setup: docs/how-to/steer-by-latency.md.
//
//   <script async src="/beacon.js" data-report="https://eu-west.example.com/latency/report"
//     data-regions="eu-west=https://eu-west.example.com/latency/ping us-east=https://us-east.example.com/latency/ping"
//     data-sample="0.01" data-rest-hours="24"></script>
(() => {
  const FETCHES = 3;
  const TIMEOUT_MS = 5000;
  const STORAGE_KEY = "pointsman-beacon";
  /** @type {RequestInit} */
  const REQUEST = { mode: "no-cors", cache: "no-store", credentials: "omit", referrerPolicy: "no-referrer" };

  /** @typedef {{regions: {name: string, url: string}[], report: string, sample: number, restMs: number}} Settings */

  /** @param {DOMStringMap} data @returns {Settings} */
  function readSettings({ regions = "", report = "", sample = "0.01", restHours = "24" }) {
    const pairs = [...regions.matchAll(/([^\s=]+)=(\S+)/g)].map(([, name = "", url = ""]) => ({ name, url }));
    const settings = { regions: pairs, report, sample: Number(sample), restMs: Number(restHours) * 3_600_000 };
    if (pairs.length < 2 || !report || !(settings.sample >= 0 && settings.sample <= 1 && settings.restMs >= 0)) {
      throw new Error("beacon: needs data-report, two data-regions, data-sample from 0 to 1 and data-rest-hours >= 0");
    }
    return settings;
  }

  /** Whether to measure now. If so, the rest time begins. @param {Settings} settings */
  function takeTurn({ sample, restMs }) {
    if (document.hidden || Math.random() >= sample) return false;
    try {
      if (Math.abs(Date.now() - Number(localStorage.getItem(STORAGE_KEY))) < restMs) return false;
      localStorage.setItem(STORAGE_KEY, String(Date.now()));
      return true;
    } catch {
      // Without storage, the browser could not keep its rest time.
      return false;
    }
  }

  /** The median of several round trips, in milliseconds. @param {string} url */
  async function measure(url) {
    const times = [];
    for (let nth = 0; nth <= FETCHES; nth++) {
      const began = performance.now();
      await fetch(url, { ...REQUEST, signal: AbortSignal.timeout(TIMEOUT_MS) });
      times.push(performance.now() - began);
    }
    // The first fetch includes DNS, TCP and TLS.
    const sorted = times.slice(1).sort((a, b) => a - b);
    return Math.max(1, Math.round(sorted[Math.floor(FETCHES / 2)] ?? 0));
  }

  /** @param {Settings} settings */
  async function run(settings) {
    if (!takeTurn(settings)) return;
    // A random order, so that the end of the page's own loading does not always slow down the same region.
    const regions = settings.regions.map((region) => ({ ...region, lot: Math.random() }));
    const report = settings.report.replace("{id}", `b${Math.random().toString(36).slice(2)}`);
    for (const { name, url } of regions.sort((a, b) => a.lot - b.lot)) {
      try {
        const ms = await measure(url);
        // Browsers slow down hidden tabs.
        if (document.hidden) return;
        const query = new URLSearchParams({ region: name, ms: String(ms) });
        await fetch(`${report}?${query}`, { ...REQUEST, keepalive: true, signal: AbortSignal.timeout(TIMEOUT_MS) });
      } catch {
        // A region that does not answer gets no sample. Health checks deal with it.
      }
    }
  }

  const settings = readSettings(document.currentScript?.dataset ?? {});
  if (document.readyState === "complete") run(settings);
  else addEventListener("load", () => run(settings), { once: true });
})();
