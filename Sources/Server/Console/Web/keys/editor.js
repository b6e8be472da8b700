/** @import { Bytes } from "../common/bytes.js" */
/** @import { Version } from "./store.js" */
import { parseKey, showKey, toPlainText } from "../common/bytes.js";
import { Objection, field, input, openForm } from "../common/dialog.js";
import { h, update } from "../common/dom.js";
import { wakeAll } from "../common/repeat.js";
import { keyAddress, keyLabel } from "../common/route.js";
import { notice, toast } from "../common/widgets.js";
import { parseDocument } from "../values/json.js";
import { comparison } from "../values/value.js";
import { valueField } from "./field.js";
import { swap } from "./store.js";

/** @param {Bytes} bytes */
const isJSON = (bytes) => parseDocument(toPlainText(bytes) ?? "") !== null;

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
    const deletion = `the key has been deleted meanwhile${original?.lease ? ", and would have no lease" : ""}`;
    const reason = !current ? deletion : original ? "somebody has changed the key meanwhile" : "the key exists";
    throw new Objection(`Conflict: ${reason}. Nothing was saved.`);
  }
  const isManaged = original?.value.startsWith("k8s") && toPlainText(original.value) === null;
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
