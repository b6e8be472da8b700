/** @import { Bytes } from "../common/bytes.js" */
import { fromArray, fromText, toPlainText } from "../common/bytes.js";
import { h, update } from "../common/dom.js";
import { size } from "../common/format.js";
import { button, choice } from "../common/widgets.js";
import { hexDigits, parseHex } from "../values/hex.js";

/** With more, a text area keeps the browser busy for seconds. */
const most = { characters: 300_000, lines: 8000 };
/** Far above what a member takes by default. */
const largestFile = 32 << 20;

/** A text area turns carriage returns into line feeds. @param {Bytes} bytes */
const editableText = (bytes) => (bytes.includes("\r") ? null : toPlainText(bytes));

/**
 * A field for any bytes: as text where that loses none, or from a file.
 * @param {Bytes} initial @param {boolean} autofocus
 */
export function valueField(initial, autofocus) {
  const area = h("textarea", { "aria-label": "Value", spellcheck: "false", rows: 14, autofocus });
  /** @type {HTMLInputElement} */
  const file = h("input", { type: "file", hidden: true, onchange: () => load(file.files?.[0]) });
  const head = h("div", { class: "heading" });
  let isHex = false;
  /** A value that is too large for the area. @type {Bytes | null} */
  let held = null;
  const bytes = () => held ?? (isHex ? parseHex(area.value) : fromText(area.value));
  /** @param {Bytes} value @param {boolean} asHex */
  function show(value, asHex = editableText(value) === null) {
    const text = value.length > most.characters ? null : asHex ? hexDigits(value) : editableText(value);
    const fits = text !== null && text.length <= most.characters && text.split("\n").length <= most.lines;
    [isHex, held, area.value, area.disabled] = [asHex, fits ? null : value, fits ? text : "", !fits];
    area.placeholder = fits
      ? ""
      : `${size(value.length)} are too much to edit here. Download the value, and load a file.`;
    area.setSelectionRange(0, 0);
    showHead("");
  }
  /** @param {File | undefined} chosen */
  async function load(chosen) {
    if (!chosen) return;
    if (chosen.size <= largestFile) show(fromArray(new Uint8Array(await chosen.arrayBuffer())));
    showHead(chosen.size <= largestFile ? `from ${chosen.name}` : `is unchanged: ${chosen.name} is too large`);
    file.value = "";
  }
  /** @param {string} format */
  function convert(format) {
    const value = bytes();
    if (value !== null && (format === "Hex" || editableText(value) !== null)) show(value, format === "Hex");
    else showHead(value === null ? "needs pairs of hexadecimal digits" : "has bytes that text would lose");
  }
  /** @param {string} remark */
  function showHead(remark) {
    const formats = choice("Edit as", ["Text", "Hex"], isHex ? "Hex" : "Text", convert);
    const actions = h(
      "div",
      { class: "actions" },
      button("Load a file", () => file.click()),
      formats,
    );
    update(head, h("span", {}, "Value ", h("span", { class: "warn" }, remark)), actions);
  }
  show(initial);
  return { element: h("div", { class: "field" }, head, area, file), bytes };
}
