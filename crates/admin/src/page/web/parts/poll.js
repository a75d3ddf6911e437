// Requests one URL again and again. A hidden page sends no requests.

const EVERY = 2000;
// A frozen daemon accepts connections and never responds.
const TIMEOUT = 4000;

/**
 * `refused`: the daemon has answered, but does not have what was requested.
 * @typedef {{reply: Reply} | {refused: string} | {failed: string}} Result
 */

let stop = () => {};

/** Ends the polling of the previous URL. @param {string} url @param {(result: Result) => void} receive */
export function poll(url, receive) {
  stop();
  let [isStopped, timer] = [false, 0];
  stop = () => {
    isStopped = true;
    clearTimeout(timer);
  };
  const round = async () => {
    const result = await request(url);
    if (isStopped) return;
    if (!document.hidden) timer = setTimeout(round, EVERY);
    receive(result);
  };
  round();
}

/** @param {string} url @returns {Promise<Result>} */
async function request(url) {
  try {
    const response = await fetch(url, { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT) });
    if (response.ok) return { reply: await response.json() };
    // Errors of a proxy have another type, and say nothing about the daemon's state.
    const isFromDaemon = response.headers.get("content-type") === "application/problem+json";
    if (!isFromDaemon) return { failed: `HTTP status ${response.status}` };
    const { detail } = await response.json();
    return response.status < 500 ? { refused: detail } : { failed: detail };
  } catch (error) {
    const isLate = error instanceof DOMException && error.name === "TimeoutError";
    return { failed: isLate ? `no response within ${TIMEOUT / 1000} s` : "the request failed" };
  }
}
