/** @import { Bytes } from "../common/bytes.js" */
/** @import { Entry } from "./store.js" */
import { list, pageSize } from "./store.js";

/** The keys that contain a text, a page at a time. The member reads every key for it, so it does not follow changes. */
export class Search {
  /** @type {Entry[]} */
  entries = [];
  /** Where it continues; null at the end. @type {Bytes | null} */
  next = "";
  /** Keys that were not searched before the last step. */
  left = 0;
  isRunning = false;
  /** @type {unknown} */
  error = null;
  #end = new AbortController();
  #text;
  #progress;

  /** @param {Bytes} text @param {() => void} progress */
  constructor(text, progress) {
    this.#text = text;
    this.#progress = progress;
  }

  stop() {
    this.#end.abort();
  }

  /** Replaces the entries with the next ones. */
  async run() {
    if (this.isRunning) return;
    [this.entries, this.isRunning, this.error] = [[], true, null];
    try {
      while (this.next !== null && this.entries.length < pageSize) {
        this.#progress();
        const query = { prefix: "", from: this.next, contains: this.#text, limit: pageSize - this.entries.length };
        const page = await list(query, this.#end.signal);
        [this.next, this.left] = [page.next, page.keys];
        this.entries.push(...page.entries);
      }
    } catch (error) {
      this.error = error;
    }
    this.isRunning = false;
    if (!this.#end.signal.aborted) this.#progress();
  }
}
