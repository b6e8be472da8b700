// Deleting and restoring: each shows first what it will do, and does nothing else.
/** @import { Bytes } from "../common/bytes.js" */
/** @import { Version } from "./store.js" */
import { call, range } from "../common/api.js";
import { Objection, openForm } from "../common/dialog.js";
import { h, update } from "../common/dom.js";
import { counted } from "../common/format.js";
import { wakeAll } from "../common/repeat.js";
import { under } from "../common/rights.js";
import { keyLabel } from "../common/route.js";
import { bounds } from "../common/watch.js";
import { prose, toast } from "../common/widgets.js";
import { comparison } from "../values/value.js";
import { swap } from "./store.js";

/** @param {number | bigint} keys @param {bigint | string} revision */
function deleted(keys, revision) {
  toast(
    `Deleted ${counted(keys, "key")}. Until the next compaction, `,
    ...prose(`\`martletctl undo ${revision}\` takes it back.`),
  );
  wakeAll();
}

/** @param {Version} version */
export function deleteKey(version) {
  /** @type {Version | null} */
  let seen = version;
  const change = h("div", { class: "conflict" });
  return openForm({
    title: "Delete 1 key?",
    style: "danger",
    body: [h("p", { class: "key" }, keyLabel(version.key)), change],
    action: "Delete 1 key",
    async submit() {
      const { isDone, revision, current } = await swap(version.key, seen, null);
      if (isDone) return deleted(1, revision);
      if (!current) throw new Objection("The key has been deleted meanwhile.");
      update(change, comparison(version.value, current.value));
      seen = current;
      throw new Objection("Conflict: somebody has changed the key meanwhile. Nothing was deleted.");
    },
  });
}

/** Deletes no key that was made after the count, unless the user says so. @param {Bytes} prefix */
export async function deletePrefix(prefix) {
  const keys = bounds(under(prefix));
  const [text, option] = [h("p"), h("div")];
  const regardless = h("input", { type: "checkbox" });
  let revision = 0n;
  /** @param {any} response of a range. */
  function show(response) {
    revision = BigInt(response.header.revision);
    const number = counted(BigInt(response.count ?? 0), "key");
    update(text, h("strong", {}, number), " under ", h("span", { class: "key" }, keyLabel(prefix)));
    return `Delete ${number}`;
  }
  const counting = { ...keys, count_only: true };
  const first = await range(counting).catch((error) => toast(`The keys cannot be counted: ${error.message}.`));
  if (!first) return;
  await openForm({
    title: "Delete all keys of this level and below?",
    style: "danger",
    action: show(first),
    body: [text, option],
    async submit(go) {
      const response = await call("kv/txn", {
        compare: regardless.checked
          ? []
          : [{ ...keys, target: "CREATE", result: "LESS", create_revision: String(revision + 1n) }],
        success: [{ request_delete_range: keys }],
        failure: [{ request_range: counting }],
      });
      const [{ response_range: recount, response_delete_range: deletion }] = response.responses;
      if (response.succeeded) {
        return deletion.deleted
          ? deleted(BigInt(deletion.deleted), response.header.revision)
          : toast("There were no keys.");
      }
      go.textContent = show({ ...recount, header: response.header });
      option.replaceChildren(h("label", {}, regardless, " Also delete keys that are made meanwhile"));
      throw new Objection("Keys have been made since the count. Nothing was deleted.");
    },
  });
}

/** @param {Version} version @param {Version | null} present */
export function restore(version, present) {
  let seen = present;
  const change = h("div", { class: "conflict" });
  function show() {
    const lease = seen?.lease ? "The key keeps its present lease." : version.lease ? "The key will have no lease." : "";
    update(
      change,
      h("p", {}, `This is a new change, from the present value to the old one. ${lease}`),
      comparison(seen?.value ?? null, version.value),
    );
  }
  show();
  return openForm({
    title: `Restore revision ${version.modified} of ${keyLabel(version.key)}?`,
    style: "wide",
    body: [change],
    action: "Restore",
    async submit() {
      const { isDone, revision, current } = await swap(version.key, seen, version.value);
      seen = current;
      if (!isDone) {
        show();
        throw new Objection(
          "Conflict: the key has changed meanwhile. Nothing was restored; this is the new difference.",
        );
      }
      toast(`Restored at revision ${revision}.`);
      wakeAll();
    },
  });
}
