/** @import { Bytes } from "../common/bytes.js" */
/** @import { Change, End } from "./past.js" */
/** @import { Version } from "./store.js" */
import { h, update } from "../common/dom.js";
import { failure } from "../common/failure.js";
import { size } from "../common/format.js";
import { covers, only, rights } from "../common/rights.js";
import { button, loading, state } from "../common/widgets.js";
import { comparison } from "../values/value.js";
import { restore } from "./changes.js";
import { changesUpTo } from "./past.js";

const pageSize = 20;
/** Changes that are kept in memory; the newest go first. */
const mostChanges = 100;

/** The changes of a key up to a revision. Later ones are announced, so that the list does not move under the reader. */
export class History {
  element = h("div", { class: "history" });
  /** @type {Change[]} */
  #changes = [];
  /** @type {End} */
  #end = "more";
  /** @type {bigint | null} */
  #chosen = null;
  /** @type {unknown} */
  #error = null;
  #isLoading = false;
  #present = { version: /** @type {Version | null} */ (null), revision: 0n };
  /** The key's revision when the list began; null before. @type {bigint | null} */
  #listed = null;
  #key;
  #signal;

  /** @param {Bytes} key @param {AbortSignal} signal */
  constructor(key, signal) {
    this.#key = key;
    this.#signal = signal;
  }

  /** @param {Version | null} version @param {bigint} revision at which it was read. */
  show(version, revision) {
    this.#present = { version, revision };
    if (this.#listed === null) this.#restart();
    else this.#render();
  }

  #restart() {
    if (this.#isLoading) return;
    [this.#changes, this.#chosen, this.#listed] = [[], null, this.#present.version?.modified ?? 0n];
    void this.#load(this.#present.version === null);
  }

  /** @param {boolean} searches */
  async #load(searches) {
    if (this.#isLoading) return;
    [this.#isLoading, this.#error] = [true, null];
    this.#render();
    const oldest = this.#changes.at(-1);
    try {
      const last = oldest ? oldest.revision - 1n : this.#present.revision;
      const { changes, end } = await changesUpTo(this.#key, last, pageSize, searches, this.#signal);
      [this.#changes, this.#end] = [[...this.#changes, ...changes].slice(-mostChanges), end];
      this.#chosen ??= changes.find(({ version }) => version)?.revision ?? changes[0]?.revision ?? null;
    } catch (error) {
      this.#error = error;
    }
    this.#isLoading = false;
    this.#render();
  }

  #tail() {
    if (this.#isLoading) return loading();
    if (this.#error)
      return h(
        "div",
        {},
        failure(this.#error, ""),
        button("Try again", () => this.#load(true)),
      );
    if (this.#end === "more") return button("Older changes", () => this.#load(false));
    if (this.#end === "absent") return button("Look before its creation", () => this.#load(true));
    return h("p", { class: "faint" }, this.#end === "compacted" ? "Older changes are compacted." : "No older changes.");
  }

  /** @param {Change} change @param {Change | undefined} older */
  #detail({ revision, version }, older) {
    const present = this.#present.version;
    const before = version?.version === 1n ? null : older?.version;
    const canRestore = version && version.modified !== present?.modified && covers(rights().writable, only(this.#key));
    const title = !version
      ? `Deleted at revision ${revision}`
      : version.version === 1n
        ? `Created at revision ${revision}`
        : before
          ? `From revision ${before.modified} to ${revision}`
          : `The whole value at revision ${revision}`;
    return [
      h(
        "div",
        { class: "heading" },
        h("h3", {}, title),
        canRestore &&
          button("Restore this version", async () => {
            if (await restore(version, present)) this.#listed = null;
          }),
      ),
      (version || before) && comparison(before?.value ?? null, version?.value ?? null),
    ];
  }

  #render() {
    const index = this.#changes.findIndex(({ revision }) => revision === this.#chosen);
    const rows = this.#changes.map(({ revision, version }, i) =>
      h(
        "button",
        {
          type: "button",
          class: "row",
          "aria-pressed": String(i === index),
          onclick: () => {
            this.#chosen = revision;
            this.#render();
          },
        },
        h("b", {}, String(revision)),
        h("span", {}, version ? `v${version.version} · ${size(version.value.length)}` : "deleted"),
      ),
    );
    const hasNewer = this.#listed !== (this.#present.version?.modified ?? 0n) || rows.length === mostChanges;
    const isEmpty = rows.length === 0 && !this.#isLoading && !this.#error;
    update(
      this.element,
      h(
        "div",
        { class: "changes" },
        h("div", {}, hasNewer && button("Show the newest", () => this.#restart(), { class: "primary" })),
        rows,
        this.#tail(),
      ),
      h(
        "div",
        {},
        index >= 0
          ? this.#detail(this.#changes[index], this.#changes[index + 1])
          : isEmpty && state("No history", "No change of this key is kept."),
      ),
    );
  }
}
