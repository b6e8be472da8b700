// Which levels of the tree are open, and the page of each.
/** @import { Bytes } from "../common/bytes.js" */
/** @import { Entry, Page } from "./store.js" */
import { CallError } from "../common/api.js";
import { list } from "./store.js";

/**
 * @typedef {{ starts: Bytes[], page: Page | null, error?: string }} Level
 *   `starts` has the pages that have led to the shown one.
 * @typedef {{ depth: number, parent: Bytes } & ({ entry: Entry } | { turn: "back" | "on" | "wait" })} Row
 */

/** An address opens no more levels than these. */
const deepest = 24;

/** The levels that lead to a name, as the member divides keys. @param {Bytes} name @param {boolean} isPrefix */
export function ancestorsOf(name, isPrefix) {
  const levels = [""];
  for (let end = name.indexOf("/", 1); end > 0 && levels.length < deepest; end = name.indexOf("/", end + 1)) {
    if (end + 1 < name.length || !isPrefix) levels.push(name.slice(0, end + 1));
  }
  return name === "" ? [] : levels;
}

export class Levels {
  /** @type {Map<Bytes, Level>} */
  open = new Map([["", { starts: [""], page: null }]]);
  /** The entries that have to be on the pages of their levels. @type {Map<Bytes, Bytes>} */
  #wanted = new Map();

  /** @param {Bytes} prefix */
  expand(prefix) {
    if (!this.open.has(prefix)) this.open.set(prefix, { starts: [""], page: null });
  }

  /** @param {Bytes} prefix */
  collapse(prefix) {
    for (const name of this.open.keys()) if (name.startsWith(prefix)) this.open.delete(name);
  }

  /** Opens the levels down to a name, at the pages that have it. @param {Bytes} name @param {boolean} isPrefix */
  reveal(name, isPrefix) {
    const path = ancestorsOf(name, isPrefix);
    this.#wanted = new Map(path.map((prefix, i) => [prefix, path[i + 1] ?? name]));
    for (const prefix of path) this.expand(prefix);
  }

  /** @param {Bytes} prefix @param {"back" | "on" | "wait"} direction */
  turn(prefix, direction) {
    const level = this.open.get(prefix);
    const next = level?.page?.next;
    if (direction === "on" && next && next !== level.starts.at(-1)) level.starts.push(next);
    if (direction === "back" && level && level.starts.length > 1) level.starts.pop();
  }

  /**
   * Reads the levels that are to be seen.
   * @param {AbortSignal} signal @param {() => void} progress a level has its first page.
   * @returns {Promise<bigint | null>} the revision of the first.
   */
  async refresh(signal, progress, prefix = "") {
    const level = this.open.get(prefix);
    if (!level) return null;
    const fetchPage = () => list({ prefix, from: level.starts.at(-1) ?? "" }, signal);
    let page = await fetchPage();
    const [wanted, last] = [this.#wanted.get(prefix), page.entries.at(-1)?.name ?? ""];
    if (wanted !== undefined && (wanted < (level.starts.at(-1) ?? "") || (page.next !== null && wanted > last))) {
      level.starts = [""];
      page = await fetchPage();
      if (page.next !== null && wanted >= page.next) {
        level.starts.push(wanted);
        page = await fetchPage();
      }
    }
    while (page.entries.length === 0 && level.starts.length > 1) {
      level.starts.pop();
      page = await fetchPage();
    }
    signal.throwIfAborted();
    this.#wanted.delete(prefix);
    const isFirst = level.page === null;
    level.page = page;
    if (isFirst) progress();
    for (const { name, isPrefix } of page.entries) {
      const lower = isPrefix && this.open.get(name);
      if (!lower) continue;
      try {
        await this.refresh(signal, progress, name);
      } catch (error) {
        // What the member refuses for one level hides no other.
        if (!(error instanceof CallError) || error.needsLogin || error.code === -1) throw error;
        Object.assign(lower, { page: null, error: error.message });
      }
    }
    return page.revision;
  }

  /** @returns {Row[]} */
  rows(parent = "", depth = 1) {
    const level = this.open.get(parent);
    if (!level) return [];
    if (!level.page) return [{ depth, parent, turn: "wait" }];
    /** @param {boolean} isThere @param {"back" | "on"} turn @returns {Row[]} */
    const link = (isThere, turn) => (isThere ? [{ depth, parent, turn }] : []);
    return [
      ...link(level.starts.length > 1, "back"),
      ...level.page.entries.flatMap((entry) => [
        { depth, parent, entry },
        ...(entry.isPrefix ? this.rows(entry.name, depth + 1) : []),
      ]),
      ...link(level.page.next !== null, "on"),
    ];
  }
}
