// The console's calls about keys. Reads are serializable; every change is guarded by what the user has seen.
/** @import { Bytes } from "../common/bytes.js" */
import { call, inspect, range } from "../common/api.js";
import { fromBase64, percentEncode, prefixEnd, toBase64 } from "../common/bytes.js";
import { rights, under, within } from "../common/rights.js";
import { prepareKubernetes } from "../values/kubernetes.js";

/**
 * @typedef {{ key: Bytes, value: Bytes, version: bigint, created: bigint, modified: bigint, lease: bigint }} Version
 * @typedef {{ name: Bytes, isPrefix: boolean, keys: number, modified: bigint }} Entry
 * @typedef {{ entries: Entry[], keys: number, next: Bytes | null, revision: bigint | null }} Page
 *   `keys` counts from its start to the end of the level.
 */

export const pageSize = 100;

/** @param {any} kv @returns {Promise<Version | null>} */
async function versionOf(kv) {
  if (!kv) return null;
  const value = fromBase64(kv.value);
  await prepareKubernetes(value);
  const [version, created, modified, lease] = [kv.version, kv.create_revision, kv.mod_revision, kv.lease].map(
    (number) => BigInt(number ?? 0),
  );
  return { key: fromBase64(kv.key), value, version, created, modified, lease };
}

/** @param {Bytes} key @param {object} options of the range. @param {AbortSignal} [signal] */
export async function read(key, options = {}, signal = undefined) {
  const response = await range({ key: toBase64(key), ...options }, signal);
  return { version: await versionOf(response.kvs?.[0]), revision: BigInt(response.header.revision) };
}

/**
 * A page of a level, or of the keys that contain a text, as far as the user may read them.
 * @param {{ prefix: Bytes, from: Bytes, contains?: Bytes, limit?: number }} query @param {AbortSignal} signal
 * @returns {Promise<Page>}
 */
export async function list({ prefix, from, contains = "", limit = pageSize }, signal) {
  /** @type {Page} */
  const page = { entries: [], keys: 0, next: null, revision: null };
  for (const part of within(within(rights().readable, under(prefix)), { from, to: null })) {
    if (page.next !== null || page.entries.length >= limit) {
      page.next ??= part.from;
      break;
    }
    const query = {
      prefix,
      contains,
      limit: String(limit - page.entries.length),
      from: part.from === prefix ? "" : part.from,
      to: part.to === prefixEnd(prefix) ? "" : (part.to ?? ""),
    };
    const given = Object.entries(query).filter(([, bytes]) => bytes);
    const answer = await inspect(
      `keys?${given.map(([name, bytes]) => `${name}=${percentEncode(bytes)}`).join("&")}`,
      signal,
    );
    for (const { name, is_prefix: isPrefix, keys, mod_revision } of answer.entries) {
      const [last, entry] = [
        page.entries.at(-1),
        { name: fromBase64(name), isPrefix, keys, modified: BigInt(mod_revision) },
      ];
      if (isPrefix && last?.name === entry.name) last.keys += keys;
      else page.entries.push(entry);
    }
    page.keys += answer.keys;
    page.revision ??= BigInt(answer.revision);
    page.next = answer.next && fromBase64(answer.next);
  }
  return page;
}

/**
 * Puts a value, or deletes the key for null, unless the key is not as it was seen. The key keeps its lease.
 * @param {Bytes} key @param {Version | null} seen @param {Bytes | null} value
 * @returns {Promise<{ isDone: boolean, revision: bigint, current: Version | null }>}
 */
export async function swap(key, seen, value) {
  const subject = { key: toBase64(key) };
  const change =
    value === null
      ? { request_delete_range: subject }
      : { request_put: { ...subject, value: toBase64(value), ignore_lease: seen !== null } };
  const response = await call("kv/txn", {
    compare: [{ ...subject, target: "MOD", mod_revision: String(seen?.modified ?? 0) }],
    success: [change],
    failure: [{ request_range: subject }],
  });
  const current = await versionOf(response.responses?.[0]?.response_range?.kvs?.[0]);
  return { isDone: !!response.succeeded, revision: BigInt(response.header.revision), current };
}
