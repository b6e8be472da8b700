// Finds the changes of a key, the newest first.
/** @import { Bytes } from "../common/bytes.js" */
/** @import { Version } from "./store.js" */
import { CallError } from "../common/api.js";
import { toBase64 } from "../common/bytes.js";
import { watch } from "../common/watch.js";
import { read } from "./store.js";

/**
 * @typedef {{ revision: bigint, version: Version | null }} Change null for a deletion.
 * @typedef {"more" | "absent" | "complete" | "compacted"} End
 *   `absent`: the key did not exist before the changes, but may have had an earlier life.
 */

/**
 * Only a watch shows deletions, and the member reads the history of all keys for it.
 * @param {Bytes} key @param {bigint} last @param {AbortSignal} signal
 * @returns {Promise<bigint | "complete" | "compacted">} the key's last deletion up to a revision.
 */
async function lastDeletion(key, last, signal) {
  let [first, found, timer] = [1n, 0n, 0];
  for (let isDone = false; !isDone; ) {
    await watch(
      [{ key: toBase64(key), start_revision: String(first), filters: ["NOPUT"] }],
      (response, send) => {
        if (response.compact_revision) first = BigInt(response.compact_revision) + 1n;
        // The member answers this only when the watch has had all past events.
        if (response.created) timer = setInterval(() => send({ progress_request: {} }), 50);
        for (const { kv } of response.events ?? [])
          if (BigInt(kv.mod_revision) <= last) found = BigInt(kv.mod_revision);
        isDone = response.watch_id === "-1" && !response.created;
        return isDone || !!response.canceled;
      },
      signal,
    ).finally(() => clearInterval(timer));
  }
  return found || (first > 1n ? "compacted" : "complete");
}

/**
 * @param {Bytes} key @param {bigint} last the newest revision that counts. @param {number} limit
 * @param {boolean} searches whether to look for an earlier life if the key is absent at `last`.
 * @param {AbortSignal} signal
 * @returns {Promise<{ changes: Change[], end: End }>}
 */
export async function changesUpTo(key, last, limit, searches, signal) {
  /** @type {Change[]} */
  const changes = [];
  try {
    for (let revision = last; revision > 1n; revision = changes[changes.length - 1].revision - 1n) {
      if (changes.length === limit) return { changes, end: "more" };
      const { version } = await read(key, { revision: String(revision) }, signal);
      if (!version && (!searches || changes.length > 0)) return { changes, end: "absent" };
      const found = version?.modified ?? (await lastDeletion(key, revision, signal));
      if (typeof found === "string") return { changes, end: found };
      changes.push({ revision: found, version });
    }
  } catch (error) {
    if (error instanceof CallError && error.isCompacted) return { changes, end: "compacted" };
    throw error;
  }
  return { changes, end: "complete" };
}
