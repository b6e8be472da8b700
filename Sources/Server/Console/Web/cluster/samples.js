/** @import { Histogram, Overview } from "./pulse.js" */

/**
 * What has happened between two overviews. NaN stands for "nothing to measure".
 * @typedef {{ rate: number, mean: number, p99: number }} Durations
 * @typedef {{ member: string, time: number, seconds: number, reads: Durations, writes: Durations, syncs: Durations,
 *   revisions: number, size: number, sizeInUse: number }} Sample
 */

/**
 * The 99th percentile is interpolated in its bucket, as Prometheus does. The first bucket is too wide for that.
 * @param {Histogram} before @param {Histogram} after @param {number} seconds @returns {Durations}
 */
export function durationsBetween(before, after, seconds) {
  const counts = after.counts.map((count, i) => count - before.counts[i]);
  // The member has restarted.
  if (counts.some((count) => count < 0)) return { rate: NaN, mean: NaN, p99: NaN };
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total === 0) return { rate: 0, mean: NaN, p99: NaN };
  let [bucket, rank] = [0, 0.99 * total];
  while (rank > counts[bucket]) rank -= counts[bucket++];
  const low = after.bounds[Math.max(bucket - 1, 0)];
  const p99 = low + ((after.bounds[bucket] ?? low) - low) * (rank / counts[bucket]);
  return { rate: total / seconds, mean: (after.sum - before.sum) / total, p99 };
}

/** @param {Overview} before @param {number} then @param {Overview} after @param {number} time @returns {Sample} */
export function sampleBetween(before, then, after, time) {
  const seconds = (time - then) / 1000;
  const revisions = Number(BigInt(after.revision) - BigInt(before.revision));
  return {
    member: after.id,
    time,
    seconds,
    reads: durationsBetween(before.reads, after.reads, seconds),
    writes: durationsBetween(before.writes, after.writes, seconds),
    syncs: durationsBetween(before.syncs, after.syncs, seconds),
    revisions: revisions < 0 ? NaN : revisions / seconds,
    size: after.size,
    sizeInUse: after.size_in_use,
  };
}
