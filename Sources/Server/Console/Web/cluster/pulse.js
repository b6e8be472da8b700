// Asks the member for its overview, in every view: the banner needs it, and the plots go on.
import { CallError, inspect } from "../common/api.js";
import { repeat, sleep } from "../common/repeat.js";
import { refuse, session } from "../common/session.js";
import { sampleBetween } from "./samples.js";

/**
 * `GET /martlet/v1/cluster`. What is optional is only for a user.
 * @typedef {{ bounds: number[], counts: number[], sum: number }} Histogram
 * @typedef {{ etcdserver: string, martlet?: string, term?: string, leader?: string | null, committed?: string,
 *   applied?: string, matches?: Record<string, string>, size_in_use?: number, is_disk_full?: boolean,
 *   disk_stall_seconds?: number, refuses_for_disk?: boolean, is_installing_snapshot?: boolean,
 *   leader_priority?: number, quarantine?: string | null }} Report
 * @typedef {{ id: string, is_connected: boolean, name?: string, is_learner?: boolean, peer_urls?: string[],
 *   client_urls?: string[], report?: Report | null }} Member
 * @typedef {{ access: "granted" | "refused" | "undecided", id: string, serves_clients: boolean, has_leader: boolean,
 *   is_leader: boolean, seconds_without_leader: number | null, is_quarantined: boolean,
 *   alarms: { member: string, kind: string }[], members: Member[], revision: string, compact_revision: string,
 *   keys: number, size: number, size_in_use: number, quota: number, reserve: number,
 *   filling_prefix: { name: string, bytes: number } | null, watches: number, reads: Histogram,
 *   writes: Histogram, syncs: Histogram }} Overview
 */

export const interval = 2000;
export const longestPlot = 600_000;

/** Fires `change` after each attempt. */
export const pulse = Object.assign(new EventTarget(), {
  /** The last one that came. @type {Overview | null} */
  overview: null,
  /** When it came. */
  time: 0,
  /** Of the last attempt. @type {CallError | null} */
  error: null,
  /** @type {import("./samples.js").Sample[]} */
  samples: [],
});

/** @param {Member} member */
export const nameOf = (member) => member.name || member.id;

/** @param {Overview} overview @param {string} id */
export const nameIn = (overview, id) => overview.members.find((member) => member.id === id)?.name || id;

/** @param {Overview} overview */
function accept(overview) {
  const time = Date.now();
  const before = pulse.overview;
  // Behind a load balancer each answer may be another member's.
  if (before?.id === overview.id && time - pulse.time > interval / 4) {
    pulse.samples.push(sampleBetween(before, pulse.time, overview, time));
  }
  pulse.samples = pulse.samples.filter((sample) => sample.time > time - longestPlot && sample.member === overview.id);
  Object.assign(pulse, { overview, time, error: null });
}

export function startPulse() {
  repeat(async (signal) => {
    const { token } = session;
    try {
      /** @type {Overview} */
      const overview = await inspect("cluster", signal, 5000);
      accept(overview);
      if (overview.access === "refused") refuse(token);
    } catch (error) {
      if (!(error instanceof CallError)) throw error;
      pulse.error = error;
    }
    pulse.dispatchEvent(new Event("change"));
    await sleep(interval, signal);
  }, new AbortController().signal);
}
