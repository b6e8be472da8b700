/** Ends early with the signal. @param {number} milliseconds @param {AbortSignal} signal @returns {Promise<void>} */
export const sleep = (milliseconds, signal) =>
  new Promise((resolve) => {
    function wake() {
      clearTimeout(timer);
      signal.removeEventListener("abort", wake);
      resolve();
    }
    const timer = setTimeout(wake, signal.aborted ? 0 : milliseconds);
    signal.addEventListener("abort", wake);
  });

/** @type {Set<() => void>} */
const wakers = new Set();

/** Lets all loops read again now. */
export const wakeAll = () => wakers.forEach((wake) => wake());
document.addEventListener("visibilitychange", wakeAll);

/**
 * Reads again and again while the page is visible. A hidden page asks nothing.
 * @param {(signal: AbortSignal) => Promise<unknown>} step reads, shows and waits; its signal means "begin anew".
 * @param {AbortSignal} signal ends the loop.
 * @returns {() => void} lets it read again now.
 */
export function repeat(step, signal) {
  let round = new AbortController();
  const wake = () => round.abort();
  signal.addEventListener("abort", wake);
  wakers.add(wake);
  // The caller has its `wake` before the first step.
  queueMicrotask(async () => {
    while (!signal.aborted) {
      round = new AbortController();
      try {
        await (document.hidden ? sleep(3_600_000, round.signal) : step(round.signal));
      } catch (error) {
        if (!round.signal.aborted) reportError(error);
        await sleep(2000, round.signal);
      }
    }
    wakers.delete(wake);
  });
  return wake;
}
