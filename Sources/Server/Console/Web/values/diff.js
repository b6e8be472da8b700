import { h } from "../common/dom.js";
import { counted } from "../common/format.js";

/** @typedef {[" " | "-" | "+", string]} Line */

/** Cells of the table; longer texts are shown as replaced between their common start and end. */
const mostCells = 4_000_000;
const context = 3;
const shown = { lines: 2000, columns: 4000 };

/** By a longest common subsequence. @param {string[]} a @param {string[]} b @returns {Generator<Line>} */
function* edits(a, b) {
  const width = b.length + 1;
  const isSmall = (a.length + 1) * width <= mostCells;
  const common = new Uint16Array(isSmall ? (a.length + 1) * width : 0);
  for (let i = a.length - 1; isSmall && i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      const cell = i * width + j;
      common[cell] = a[i] === b[j] ? common[cell + width + 1] + 1 : Math.max(common[cell + width], common[cell + 1]);
    }
  }
  for (let [i, j] = [0, 0]; i < a.length || j < b.length; ) {
    const cell = i * width + j;
    if (isSmall && a[i] === b[j]) yield [" ", a[(j++, i++)]];
    else if (i < a.length && (!isSmall || j === b.length || common[cell + width] >= common[cell + 1]))
      yield ["-", a[i++]];
    else yield ["+", b[j++]];
  }
}

/** @param {string} before @param {string} after @returns {Line[]} */
export function diff(before, after) {
  const [a, b] = [before, after].map((text) => (text === "" ? [] : text.split("\n")));
  const most = Math.min(a.length, b.length);
  let [head, tail] = [0, 0];
  while (head < most && a[head] === b[head]) head++;
  while (head + tail < most && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  /** @param {string[]} lines @returns {Line[]} */
  const kept = (lines) => lines.map((line) => [" ", line]);
  const middle = edits(a.slice(head, a.length - tail), b.slice(head, b.length - tail));
  return [...kept(a.slice(0, head)), ...middle, ...kept(a.slice(a.length - tail))];
}

/** The line that has replaced one, or that it has replaced. @param {Line[]} lines @param {number} index */
function counterpart(lines, index) {
  const start = lines.findLastIndex(([mark], i) => i < index && mark === " ") + 1;
  const end = lines.findIndex(([mark], i) => i >= index && mark === " ");
  const hunk = lines.slice(start, end < 0 ? undefined : end);
  const rank = hunk.slice(0, index - start).filter(([mark]) => mark === lines[index][0]).length;
  return hunk.filter(([mark]) => mark !== lines[index][0])[rank]?.[1] ?? "";
}

/** Of a long line, the part at its first difference. @param {string} text @param {() => string} other */
function excerpt(text, other) {
  let start = 0;
  if (text.length > shown.columns) {
    for (const same = other(); start < text.length && text[start] === same[start]; ) start++;
    start = Math.max(0, start - 100);
  }
  /** @param {number} number */
  const omitted = (number) => number > 0 && h("i", { class: "faint" }, ` … ${counted(number, "character")} … `);
  const part = text.slice(start, start + shown.columns);
  return [omitted(start), part.replaceAll("\r", "␍"), omitted(text.length - start - part.length)];
}

/** The changed lines with a few around them. @param {string} before @param {string} after */
export function diffView(before, after) {
  const lines = diff(before, after);
  /** @type {HTMLElement[]} */
  const rows = [];
  let skipped = 0;
  /** @param {string} text */
  const gap = (text) => rows.push(h("div", { class: "gap" }, text));
  for (const [i, [mark, text]] of lines.entries()) {
    if (lines.slice(Math.max(0, i - context), i + context + 1).every(([near]) => near === " ")) {
      skipped++;
      continue;
    }
    if (skipped) gap(counted(skipped, "equal line"));
    skipped = 0;
    if (rows.length >= shown.lines) {
      gap(`${counted(lines.length - i, "more line")} not shown`);
      break;
    }
    rows.push(
      h(
        mark === "+" ? "ins" : mark === "-" ? "del" : "div",
        {},
        excerpt(text, () => counterpart(lines, i)),
      ),
    );
  }
  if (skipped || rows.length === 0) gap(rows.length ? counted(skipped, "equal line") : "The values are equal.");
  return h("div", { class: "diff" }, rows);
}
