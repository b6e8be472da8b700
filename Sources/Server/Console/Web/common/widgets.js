/** @import { Child, Properties } from "./dom.js" */
import { h, part, update } from "./dom.js";

/** @param {string} label @param {() => unknown} action @param {Properties} properties */
export const button = (label, action, properties = {}) =>
  h("button", { type: "button", onclick: () => void action(), ...properties }, label);

/** @param {string} text @param {string} kind */
export const badge = (text, kind = "") => h("span", { class: `badge ${kind}` }, text);

/** What stands in place of data. @param {string} title @param {Child[]} advice */
export const state = (title, ...advice) => h("div", { class: "state" }, h("strong", {}, title), h("div", {}, advice));

export const loading = () => h("div", { class: "state loading", "aria-busy": "true" }, "Loading…");

/** @param {"error" | "warning" | "note"} kind @param {Child[]} children */
export const notice = (kind, ...children) => h("div", { class: `notice ${kind}` }, children);

/** A text in which backquotes enclose commands; not for users' text. @param {string} text */
export const prose = (text) => text.split("`").map((piece, i) => (i % 2 ? h("code", {}, piece) : piece));

/** @param {string} title @param {Child} aside @param {(Child | Child[])[]} children */
export const panel = (title, aside, ...children) =>
  h(
    "section",
    { class: "panel", "aria-label": title },
    h("div", { class: "heading" }, h("h2", {}, title), h("div", { class: "aside" }, aside)),
    ...children,
  );

/**
 * @param {string[]} heads those of numbers begin with `>`.
 * @param {(Child | Child[])[][]} rows
 */
export function table(heads, rows) {
  const style = heads.map((head) => ({ class: head.startsWith(">") ? "number" : null }));
  const head = h(
    "tr",
    {},
    heads.map((text, i) => h("th", { scope: "col", ...style[i] }, text.replace(/^>/, ""))),
  );
  const body = rows.map((row) =>
    h(
      "tr",
      {},
      row.map((cell, i) => h("td", style[i], cell)),
    ),
  );
  return h("div", { class: "scroll" }, h("table", {}, h("thead", {}, head), h("tbody", {}, body)));
}

/** @param {number} share from 0 to 1. */
export const bar = (share) =>
  h("span", { class: "bar" }, h("span", { style: `width: ${(Math.max(0, Math.min(1, share)) * 100).toFixed(1)}%;` }));

/**
 * @template {string} Name
 * @param {string} label @param {readonly Name[]} names @param {Name} chosen @param {(name: Name) => unknown} choose
 */
export const choice = (label, names, chosen, choose) =>
  h(
    "div",
    { class: "choice", role: "group", "aria-label": label },
    names.map((name) => button(name, () => choose(name), { "aria-pressed": String(name === chosen) })),
  );

/** @param {[string, Child][]} pairs */
export const facts = (pairs) =>
  h(
    "dl",
    { class: "facts" },
    pairs.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))),
  );

/** @param {number} first @param {number} size @param {number} total @param {(first: number) => unknown} turn */
export const pager = (first, size, total, turn) =>
  total > size &&
  h(
    "div",
    { class: "pager" },
    `${first + 1}–${Math.min(first + size, total)} of ${total.toLocaleString("en")}`,
    button("Previous", () => turn(Math.max(0, first - size)), { disabled: first === 0 }),
    button("Next", () => turn(first + size), { disabled: first + size >= total }),
  );

let toastTimer = 0;

/** Says for some seconds what has been done. @param {Child[]} children */
export function toast(...children) {
  update(part("#toast"), h("div", {}, children));
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => update(part("#toast")), 8000);
}
