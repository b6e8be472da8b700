// A list of rows with a cursor: <https://www.w3.org/WAI/ARIA/apg/patterns/treeview/>.
import { h, update } from "../common/dom.js";

/**
 * @typedef {object} Item
 * @property {string} id
 * @property {number} depth from 1.
 * @property {string} label
 * @property {string} note
 * @property {string} kind its class.
 * @property {() => void} choose
 * @property {boolean} [isOpen] of a level.
 * @property {() => void} [toggle]
 * @property {string} [stamp] it is marked for a moment when this changes.
 */

export class Tree {
  element = h("div", {
    class: "tree",
    role: "tree",
    tabindex: 0,
    "aria-label": "Keys",
    onkeydown: (e) => this.#press(e),
  });
  /** @type {Item[]} */
  #items = [];
  #cursor = "";
  #selected = "";
  #mustScroll = false;

  /** Marks an item, and scrolls to it as soon as it is there. @param {string} id */
  select(id) {
    this.#selected = id;
    this.moveTo(id);
  }

  /** The same for the cursor alone. @param {string} id */
  moveTo(id) {
    [this.#cursor, this.#mustScroll] = [id, true];
  }

  /** @param {Item[]} items */
  show(items) {
    const stamps = new Map(this.#items.map(({ id, stamp }) => [id, stamp]));
    this.#items = items;
    const cursor = items.findIndex(({ id }) => id === this.#cursor);
    update(
      this.element,
      items.map((item, i) => this.#row(item, i, i === cursor)),
    );
    if (cursor < 0) this.element.removeAttribute("aria-activedescendant");
    else this.element.setAttribute("aria-activedescendant", `row-${cursor}`);
    if (this.#mustScroll && cursor >= 0) {
      this.element.children[cursor].scrollIntoView({ block: "nearest" });
      this.#mustScroll = false;
    }
    if (matchMedia("(prefers-reduced-motion)").matches) return;
    const changed = items.flatMap(({ id, stamp }, i) => (stamps.has(id) && stamps.get(id) !== stamp ? [i] : []));
    for (const i of changed) this.element.children[i].animate({ backgroundColor: "var(--changed)", offset: 0 }, 800);
  }

  /** @param {Item} item @param {number} index @param {boolean} hasCursor */
  #row(item, index, hasCursor) {
    /** @param {MouseEvent} event */
    const onclick = (event) => {
      this.#cursor = item.id;
      const isArrow = event.target instanceof Element && event.target.matches(".arrow");
      if (isArrow && item.toggle) item.toggle();
      else item.choose();
    };
    return h(
      "div",
      {
        id: `row-${index}`,
        class: `${item.kind}${hasCursor ? " cursor" : ""}`,
        role: "treeitem",
        onclick,
        style: `--depth: ${item.depth - 1};`,
        "aria-level": item.depth,
        "aria-selected": String(item.id === this.#selected),
        "aria-expanded": item.isOpen === undefined ? null : String(item.isOpen),
      },
      h("span", { class: "arrow" }),
      h("span", { class: "label", title: item.label }, item.label),
      h("span", { class: "note" }, item.note),
    );
  }

  /** @param {KeyboardEvent} event */
  #press(event) {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const index = this.#items.findIndex(({ id }) => id === this.#cursor);
    const item = this.#items[index];
    /** @param {number} to */
    const move = (to) => {
      this.moveTo(this.#items[Math.max(0, Math.min(to, this.#items.length - 1))]?.id ?? "");
      this.show(this.#items);
    };
    const parent = this.#items.findLastIndex(({ depth }, i) => i < index && depth < item.depth);
    /** @type {Record<string, (() => unknown) | undefined>} */
    const actions = {
      ArrowDown: () => move(index + 1),
      ArrowUp: () => move(index - 1),
      PageDown: () => move(index + 20),
      PageUp: () => move(index - 20),
      Home: () => move(0),
      End: () => move(Infinity),
      ArrowRight: () => (item?.isOpen === false ? item.toggle?.() : move(index + 1)),
      ArrowLeft: () => (item?.isOpen ? item.toggle?.() : parent >= 0 && move(parent)),
      Enter: () => item?.choose(),
    };
    if (!actions[event.key]) return;
    event.preventDefault();
    actions[event.key]?.();
  }
}
