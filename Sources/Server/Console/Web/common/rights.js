// The user's permissions, to ask only for what they allow. The member checks every request itself.
/** @import { Bytes } from "./bytes.js" */
import { call, mapFew } from "./api.js";
import { fromBase64, prefixEnd } from "./bytes.js";
import { recall, remember, session } from "./session.js";

/**
 * @typedef {{ from: Bytes, to: Bytes | null }} KeyRange `to` is null for no end.
 * @typedef {{ permType?: string, key?: string, range_end?: string }} Permission as the gateway has it.
 * @typedef {{ readable: KeyRange[], writable: KeyRange[] }} Rights
 */

/** @type {KeyRange} */
const everything = { from: "", to: null };
/** @type {Rights} */
const all = { readable: [everything], writable: [everything] };
/** @type {Rights | null} */
let known = JSON.parse(recall("rights") ?? "null");
let askedAt = -Infinity;

/** @param {Permission} permission @returns {KeyRange} */
export function rangeOf({ key, range_end }) {
  const [from, end] = [fromBase64(key), fromBase64(range_end)];
  if (end === "") return { from, to: `${from}\0` };
  return { from: from === "\0" ? "" : from, to: end === "\0" ? null : end };
}

/** In order, and without overlaps. @param {KeyRange[]} ranges */
function merged(ranges) {
  /** @type {KeyRange[]} */
  const result = [];
  for (const { from, to } of ranges.toSorted((a, b) => Number(a.from > b.from) - Number(a.from < b.from))) {
    const last = result.at(-1);
    if (to !== null && to <= from) continue;
    if (!last || (last.to !== null && last.to < from)) result.push({ from, to });
    else if (last.to !== null && (to === null || to > last.to)) last.to = to;
  }
  return result;
}

/** The parts of ranges that lie in another. @param {KeyRange[]} ranges @param {KeyRange} bounds */
export const within = (ranges, bounds) =>
  merged(
    ranges.map(({ from, to }) => ({
      from: from > bounds.from ? from : bounds.from,
      to: to === null || (bounds.to !== null && bounds.to < to) ? bounds.to : to,
    })),
  );

/** @param {Bytes} prefix @returns {KeyRange} */
export const under = (prefix) => ({ from: prefix, to: prefixEnd(prefix) });

/** @param {Bytes} key @returns {KeyRange} */
export const only = (key) => ({ from: key, to: `${key}\0` });

/** @param {KeyRange[]} ranges @param {KeyRange} inner */
export const covers = (ranges, inner) =>
  ranges.some(({ from, to }) => from <= inner.from && (to === null || (inner.to !== null && inner.to <= to)));

export const rights = () => known ?? all;

export function forgetRights() {
  [known, askedAt] = [null, -Infinity];
  remember("rights", null);
}

/** @param {string} name @returns {Promise<Rights>} */
async function fetchRights(name) {
  if (!(await call("auth/status", {})).enabled) return all;
  /** @type {string[]} */
  const roles = (await call("auth/user/get", { name })).roles ?? [];
  if (roles.includes("root")) return all;
  /** @type {Permission[]} */
  const permissions = (await mapFew(roles, async (role) => (await call("auth/role/get", { role })).perm ?? [])).flat();
  /** @param {string} lacking */
  const without = (lacking) => merged(permissions.filter((p) => (p.permType ?? "READ") !== lacking).map(rangeOf));
  return { readable: without("WRITE"), writable: without("READ") };
}

/**
 * Asks again if the last answer is older than so many milliseconds. That needs a quorum, so a failure leaves the last.
 * @param {number} age
 */
export async function refreshRights(age) {
  const { user, token } = session;
  if (user === null || token === null || performance.now() - askedAt < age) return;
  const fresh = await fetchRights(user).catch(() => null);
  if (token !== session.token) return;
  askedAt = fresh || known ? performance.now() : askedAt;
  known = fresh ?? known;
  remember("rights", JSON.stringify(known));
}
