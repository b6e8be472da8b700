/** @import { Bytes } from "../common/bytes.js" */
/** @import { Version } from "./store.js" */
import { fromText, parseKey, showKey, toPlainText } from "../common/bytes.js";
import { Objection, field, input, openForm } from "../common/dialog.js";
import { h, update } from "../common/dom.js";
import { wakeAll } from "../common/repeat.js";
import { keyAddress, keyLabel } from "../common/route.js";
import { choice, notice, toast } from "../common/widgets.js";
import { hexDigits, parseHex } from "../values/hex.js";
import { parseDocument } from "../values/json.js";
import { comparison } from "../values/value.js";
import { swap } from "./store.js";

/** A text area turns carriage returns into line feeds. @param {Bytes} bytes */
const editableText = (bytes) => (bytes.includes("\r") ? null : toPlainText(bytes));

/** @param {Bytes} bytes */
const isJSON = (bytes) => parseDocument(toPlainText(bytes) ?? "") !== null;

/** A field for any bytes: as text where that loses none. @param {Bytes} initial @param {boolean} autofocus */
function valueField(initial, autofocus) {
  const area = h("textarea", { "aria-label": "Value", spellcheck: "false", rows: 14, autofocus });
  const head = h("div", { class: "heading" });
  let isHex = editableText(initial) === null;
  const bytes = () => (isHex ? parseHex(area.value) : fromText(area.value));
  /** @param {Bytes} value @param {boolean} asHex */
  function show(value, asHex) {
    isHex = asHex;
    area.value = isHex ? hexDigits(value) : (editableText(value) ?? "");
    area.setSelectionRange(0, 0);
    showHead("");
  }
  /** @param {string} remark */
  function showHead(remark) {
    update(
      head,
      h("span", {}, "Value ", h("span", { class: "warn" }, remark)),
      choice("Edit as", ["Text", "Hex"], isHex ? "Hex" : "Text", (format) => {
        const value = bytes();
        if (value !== null && (format === "Hex" || editableText(value) !== null)) show(value, format === "Hex");
        else showHead(value === null ? "needs pairs of hexadecimal digits" : "has bytes that text would lose");
      }),
    );
  }
  show(initial, isHex);
  return { element: h("div", { class: "field" }, head, area), bytes };
}

/**
 * Edits a key, or makes one. A key that is not as the user has seen it is overwritten only after the difference was
 * shown.
 * @param {Version | null} original null for a new key. @param {Bytes} name the key, or the start of the new one.
 */
export async function edit(original, name) {
  const keyField = original ? null : input({ required: true, class: "mono", value: showKey(name), autofocus: true });
  const value = valueField(original?.value ?? "", original !== null);
  const conflict = h("div", { class: "conflict" });
  /** What the user knows to be there. */
  let seen = { key: name, version: original };
  /** @type {Bytes | null} */
  let doubted = null;
  /** @param {HTMLButtonElement} go */
  async function submit(go) {
    const [key, bytes] = [keyField ? parseKey(keyField.value) : name, value.bytes()];
    if (bytes === null) throw new Objection("The value needs pairs of hexadecimal digits.");
    if (original && isJSON(original.value) && !isJSON(bytes) && doubted !== bytes) {
      doubted = bytes;
      throw new Objection("The value is no longer valid JSON. Save again if you mean it.");
    }
    const { isDone, revision, current } = await swap(key, seen.key === key ? seen.version : null, bytes);
    if (isDone) {
      toast(`Saved at revision ${revision}.`);
      if (keyField) location.hash = keyAddress(key);
      return wakeAll();
    }
    seen = { key, version: current };
    if (keyField) {
      keyField.oninput = () => {
        seen = { key, version: null };
        go.textContent = "Save";
        update(conflict);
      };
    }
    go.textContent = current ? "Overwrite" : "Create it again";
    update(
      conflict,
      current && [h("p", {}, `From revision ${current.modified} to yours:`), comparison(current.value, bytes)],
    );
    throw new Objection(
      `Conflict: ${
        !current
          ? "the key has been deleted meanwhile"
          : original
            ? "somebody has changed the key meanwhile"
            : "the key exists"
      }. Nothing was saved.`,
    );
  }
  const isManaged = original?.value.startsWith("k8s") && editableText(original.value) === null;
  const form = openForm({
    title: original ? `Edit ${keyLabel(name)}` : "New key",
    style: "wide",
    body: [
      isManaged && notice("warning", "Kubernetes checks no change that is made here. Use kubectl where you can."),
      keyField && field("Key", keyField, "A slash begins a level. \\xNN stands for a byte, \\\\ for a backslash."),
      value.element,
      conflict,
    ],
    action: "Save",
    submit,
    isDirty: () => value.bytes() !== (original?.value ?? ""),
  });
  keyField?.setSelectionRange(keyField.value.length, keyField.value.length);
  await form;
}
