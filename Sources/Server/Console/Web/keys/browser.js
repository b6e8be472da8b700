// The left side of the keys' view: the tree, or what a search has found.
/** @import { Route } from "../common/route.js" */
/** @import { Row } from "./levels.js" */
/** @import { Item } from "./tree.js" */
import { parseKey } from "../common/bytes.js";
import { input } from "../common/dialog.js";
import { h, update } from "../common/dom.js";
import { failure, isPassing } from "../common/failure.js";
import { count, counted } from "../common/format.js";
import { rights } from "../common/rights.js";
import { keyAddress, keyLabel, prefixAddress } from "../common/route.js";
import { prose, state } from "../common/widgets.js";
import { Levels } from "./levels.js";
import { Search } from "./search.js";
import { Tree } from "./tree.js";

export class Browser {
  #levels = new Levels();
  #tree = new Tree();
  /** @type {Search | null} */
  #search = null;
  /** @type {unknown} */
  #error = null;
  #timer = 0;
  #note = h("div");
  #wake;
  #field = input({
    type: "search",
    placeholder: "Search all keys",
    "aria-label": "Search all keys",
    "aria-keyshortcuts": "/",
    oninput: () => this.#typed(),
    onkeydown: (event) => this.#pressed(event),
  });

  /** @param {HTMLElement} root @param {Node} action @param {() => void} wake reads again. @param {AbortSignal} end */
  constructor(root, action, wake, end) {
    this.#wake = wake;
    root.append(h("div", { class: "toolbar" }, this.#field, action), this.#note, this.#tree.element);
    this.#tree.element.focus();
    end.addEventListener("abort", () => {
      clearTimeout(this.#timer);
      this.#search?.stop();
    });
  }

  /** @param {Route} route */
  go({ subject, isPrefix }) {
    this.#levels.reveal(subject, isPrefix);
    if (isPrefix) this.#levels.expand(subject);
    this.#tree.select(isPrefix ? prefixAddress(subject) : keyAddress(subject));
    this.#render();
  }

  /** @param {AbortSignal} signal @returns {Promise<bigint | null>} null after a failure. */
  async refresh(signal) {
    let revision = null;
    try {
      revision = await this.#levels.refresh(signal, () => this.#render());
      this.#error = null;
    } catch (error) {
      signal.throwIfAborted();
      this.#error = error;
    }
    this.#render();
    return revision;
  }

  #typed() {
    clearTimeout(this.#timer);
    this.#search?.stop();
    this.#timer = setTimeout(
      () => {
        this.#search = this.#field.value ? new Search(parseKey(this.#field.value), () => this.#render()) : null;
        if (this.#search) void this.#search.run();
        else this.#render();
      },
      this.#field.value ? 250 : 0,
    );
  }

  /** @param {KeyboardEvent} event */
  #pressed(event) {
    if (event.key === "Enter") this.#typed();
    if (event.key !== "ArrowDown") return;
    event.preventDefault();
    this.#tree.element.focus();
    this.#tree.element.dispatchEvent(new KeyboardEvent("keydown", { key: "Home" }));
  }

  /** @param {Row} row @returns {Item} */
  #item(row) {
    const { depth, parent } = row;
    /** @param {() => void} change */
    const changing = (change) => () => {
      change();
      this.#render();
      this.#wake();
    };
    if ("turn" in row) {
      const { page, starts, error } = this.#levels.open.get(parent) ?? {};
      const left = (page?.keys ?? 0) - (page?.entries.reduce((sum, { keys }) => sum + keys, 0) ?? 0);
      const choose = changing(() => {
        this.#levels.turn(parent, row.turn);
        if (row.turn === "on") this.#tree.moveTo(`back ${parent}`);
      });
      const back = starts?.length === 2 ? "First keys" : "Earlier keys";
      const label = { back, on: "Later keys", wait: error ?? "Loading…" }[row.turn];
      const note = row.turn === "on" && left > 0 ? count(left) : "";
      return { id: `${row.turn} ${parent}`, depth, kind: `turn ${row.turn}`, label, note, choose };
    }
    const { name, isPrefix, keys, modified } = row.entry;
    const id = isPrefix ? prefixAddress(name) : keyAddress(name);
    const label = keyLabel(name.slice(parent.length) || name);
    const choose = () => void (location.hash = id);
    if (!isPrefix) return { id, depth, kind: "leaf", label, note: "", stamp: String(modified), choose };
    const isOpen = this.#levels.open.has(name);
    const toggle = changing(() => (isOpen ? this.#levels.collapse(name) : this.#levels.expand(name)));
    return {
      id,
      depth,
      kind: "level",
      label,
      note: count(keys),
      stamp: String(keys),
      isOpen,
      toggle,
      choose: () => (location.hash === id ? toggle() : choose()),
    };
  }

  /** @param {Search} search */
  #renderSearch(search) {
    const items = search.entries.map((entry) => this.#item({ depth: 1, parent: "", entry }));
    if (search.next !== null && !search.isRunning && !search.error) {
      items.push({
        id: "more",
        depth: 1,
        kind: "turn on",
        label: "Further matches",
        note: "",
        choose: () => void search.run(),
      });
    }
    this.#tree.show(items);
    const text = search.isRunning
      ? `Searching${search.left ? `, ${counted(search.left, "key")} left` : ""}…`
      : `${counted(search.entries.length, "key")} found${search.next === null ? "" : " so far"}. Enter searches again.`;
    update(this.#note, search.error ? failure(search.error, "") : h("p", { class: "faint", role: "status" }, text));
  }

  #render() {
    if (this.#search) return this.#renderSearch(this.#search);
    const isBlocked = this.#error !== null && !(isPassing(this.#error) && this.#levels.open.get("")?.page);
    const items = isBlocked ? [] : this.#levels.rows().map((row) => this.#item(row));
    this.#tree.show(items);
    const advice = "An administrator can grant keys with `martletctl role grant-permission`.";
    return update(
      this.#note,
      isBlocked
        ? failure(this.#error, advice)
        : rights().readable.length === 0
          ? state("You may read no keys", ...prose(advice))
          : items.length === 0 && state("No keys", "New ones appear here at once."),
    );
  }
}
