import { call } from "../common/api.js";
import { fromBase64 } from "../common/bytes.js";
import { Objection, openForm } from "../common/dialog.js";
import { h, update } from "../common/dom.js";
import { failure, isPassing } from "../common/failure.js";
import { count, counted, duration, leaseName } from "../common/format.js";
import { wakeAll } from "../common/repeat.js";
import { keyLink } from "../common/route.js";
import { button, facts, loading, pager, state, table, toast } from "../common/widgets.js";

const pageSize = 100;

/** Null unless it is an ID as the tools print it. @param {string} text */
export function parseLease(text) {
  const [, sign, digits] = /^\s*(-?)([0-9a-f]{1,16})\s*$/i.exec(text) ?? [];
  return digits ? BigInt.asIntN(64, BigInt(`0x${digits}`) * (sign ? -1n : 1n)) : null;
}

/** @param {bigint} id @param {AbortSignal} [signal] */
async function fetchLease(id, signal) {
  const lease = await call("lease/timetolive", { ID: String(id), keys: true }, signal);
  /** @type {string[]} */
  const keys = lease.keys ?? [];
  return { left: Number(lease.TTL ?? 0), granted: Number(lease.grantedTTL ?? 0), keys: keys.map(fromBase64).sort() };
}

/** @param {bigint} id @param {string[]} keys as shown. */
function revoke(id, keys) {
  let shown = new Set(keys);
  const text = h("p", {}, `This deletes its ${counted(shown.size, "key")}.`);
  return openForm({
    title: `Revoke lease ${leaseName(id)}?`,
    style: "danger",
    body: [text, h("p", {}, "Its holder loses the locks and elections that depend on it.")],
    action: "Revoke",
    async submit() {
      const present = (await fetchLease(id)).keys;
      if (present.some((key) => !shown.has(key))) {
        shown = new Set(present);
        update(text, `This deletes its ${counted(shown.size, "key")}.`);
        throw new Objection("The lease has got other keys meanwhile. Nothing was revoked.");
      }
      await call("lease/revoke", { ID: String(id) });
      toast(`Revoked lease ${leaseName(id)}.`);
      wakeAll();
    },
  });
}

export class LeasePane {
  /** @type {Awaited<ReturnType<typeof fetchLease>> | null} */
  #lease = null;
  #first = 0;
  #root;

  /** @param {HTMLElement} root @param {bigint} id */
  constructor(root, id) {
    this.#root = root;
    this.id = id;
    update(root, loading());
  }

  /** @param {AbortSignal} signal */
  async refresh(signal) {
    try {
      this.#lease = await fetchLease(this.id, signal);
      this.#render();
    } catch (error) {
      signal.throwIfAborted();
      if (!isPassing(error) || !this.#lease)
        update(this.#root, failure(error, "It needs the right to read all keys of the lease."));
    }
  }

  #render() {
    if (!this.#lease) return;
    const { left, granted, keys } = this.#lease;
    if (this.#first >= keys.length) this.#first = 0;
    const title = h(
      "h1",
      {},
      h("a", { href: "#/leases" }, "Lease"),
      " ",
      h("span", { class: "mono" }, leaseName(this.id)),
    );
    if (left < 0) {
      update(
        this.#root,
        h("div", { class: "head" }, title),
        state("This lease does not exist", "It may have expired, or been revoked."),
      );
      return;
    }
    update(
      this.#root,
      h(
        "div",
        { class: "head" },
        h(
          "div",
          { class: "heading" },
          title,
          button("Revoke…", () => revoke(this.id, keys)),
        ),
        facts([
          ["Left", duration(left)],
          ["Granted", duration(granted)],
          ["Keys", count(keys.length)],
          ["Decimal", String(this.id)],
        ]),
      ),
      h(
        "div",
        { class: "body" },
        keys.length
          ? table(
              ["Key"],
              keys.slice(this.#first, this.#first + pageSize).map((key) => [keyLink(key)]),
            )
          : state("It has no keys"),
        pager(this.#first, pageSize, keys.length, (first) => {
          this.#first = first;
          this.#render();
        }),
      ),
    );
  }
}
