// A watch only tells that something has changed; the page then reads what it shows. While changes keep coming there is
// no watch, and a read a second: neither the page nor the member handles events one by one.
import { repeat, sleep } from "../common/repeat.js";
import { rights } from "../common/rights.js";
import { bounds, watch } from "../common/watch.js";

const pause = { quiet: 50, busy: 1000, longest: 5000 };
/** A watch that a proxy has dropped without a word delays nothing for longer. */
const longestWatch = 30_000;

/** @param {bigint} revision @param {AbortSignal} signal @returns {Promise<boolean>} whether a change came soon. */
async function awaitChange(revision, signal) {
  const start = performance.now();
  const watches = rights().readable.map((range) => ({ ...bounds(range), start_revision: String(revision + 1n) }));
  const limit = AbortSignal.any([signal, AbortSignal.timeout(longestWatch)]);
  await watch(watches, (response) => !!(response.events || response.canceled), limit).catch(() =>
    sleep(limit.aborted ? 0 : 2 * pause.busy, signal),
  );
  return performance.now() - start < pause.busy;
}

/**
 * @param {(signal: AbortSignal) => Promise<bigint | null>} refresh shows the keys; gives their oldest revision, or null
 *   after a failure.
 * @param {AbortSignal} end
 * @returns {() => void} refreshes now.
 */
export function follow(refresh, end) {
  /** @type {bigint | null} */
  let last = null;
  let isBusy = false;
  return repeat(async (signal) => {
    const start = performance.now();
    const revision = await refresh(signal);
    isBusy &&= revision !== last;
    last = revision;
    if (revision === null) return sleep(2 * pause.busy, signal);
    const took = performance.now() - start;
    await sleep(isBusy ? Math.min(Math.max(pause.busy, 20 * took), pause.longest) : pause.quiet, signal);
    if (!isBusy) isBusy = await awaitChange(revision, signal);
    return undefined;
  }, end);
}
