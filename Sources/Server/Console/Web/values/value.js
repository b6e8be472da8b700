// A value in the formats that suit it.
/** @import { Bytes } from "../common/bytes.js" */
import { toPlainText } from "../common/bytes.js";
import { h } from "../common/dom.js";
import { diffView } from "./diff.js";
import { hexDump } from "./hex.js";
import { indentJSON, parseDocument } from "./json.js";
import { conceal, decodeKubernetes } from "./kubernetes.js";
import { yaml } from "./yaml.js";

/**
 * @typedef {"Kubernetes" | "JSON" | "Text" | "Hex"} Format
 * @typedef {object} Value
 * @property {Format[]} formats the best one first.
 * @property {string | null} kind of a Kubernetes object, with its version and name.
 * @property {string[]} hidden what the format Kubernetes shows only on request.
 * @property {(format: Format, showsAll: boolean) => string} render
 */

/** @param {unknown} kind @param {unknown} version @param {unknown} namespace @param {unknown} name */
const title = (kind, version, namespace, name) =>
  typeof kind === "string" && typeof version === "string"
    ? `${kind} ${[namespace, name].filter((part) => typeof part === "string").join("/")} · ${version}`
    : null;

/** Call `prepareKubernetes` first. @param {Bytes} bytes @returns {Value} */
export function analyze(bytes) {
  const text = toPlainText(bytes);
  const json = text === null ? null : parseDocument(text);
  const object = decodeKubernetes(bytes);
  const metadata = object?.get("metadata");
  const names = ["namespace", "name"].map((name) =>
    metadata instanceof Map ? metadata.get(name) : json?.metadata?.[name],
  );
  /** @type {[Format, boolean][]} */
  const formats = [
    ["Kubernetes", !!object],
    ["JSON", !!json],
    ["Text", text !== null],
    ["Hex", true],
  ];
  return {
    formats: formats.flatMap(([format, suits]) => (suits ? [format] : [])),
    kind: title(object?.get("kind") ?? json?.kind, object?.get("apiVersion") ?? json?.apiVersion, names[0], names[1]),
    hidden: object ? conceal(object) : [],
    render(format, showsAll) {
      if (format === "Kubernetes") return yaml((showsAll ? decodeKubernetes(bytes) : object) ?? "");
      return format === "Hex" ? hexDump(bytes) : format === "JSON" ? indentJSON(text ?? "") : (text ?? "");
    },
  };
}

/** Colours the names of fields. @param {string} text @param {Format} format */
export function valueView(text, format) {
  const name =
    format === "JSON" ? /^( *)("(?:[^"\\\n]|\\.)*")(?=:)/gm : /^( *(?:- )*)([\w./"-]+|field \d+)(?=:(?: |$))/gm;
  const isColoured = (format === "JSON" || format === "Kubernetes") && text.length < 100_000;
  const pieces = isColoured ? text.split(name) : [text];
  return h(
    "pre",
    { class: `value ${format.toLowerCase()}`, tabindex: 0 },
    pieces.map((piece, i) => (i % 3 === 2 ? h("span", { class: "name" }, piece) : piece)),
  );
}

/**
 * A Kubernetes object in which what is hidden shows whether it differs from another's.
 * @param {Bytes | null} bytes @param {Bytes | null} other @param {string} word
 */
function beside(bytes, other, word) {
  const object = decodeKubernetes(bytes ?? "");
  if (object) conceal(object, { object: decodeKubernetes(other ?? ""), word });
  return object ? yaml(object) : "";
}

/**
 * In the best format that suits both and shows a difference.
 * @param {Bytes | null} before null where the key did not exist. @param {Bytes | null} after
 */
export function comparison(before, after) {
  const [a, b] = [before, after].map((bytes) => (bytes === null ? null : analyze(bytes)));
  const formats = (a ?? b)?.formats.filter((format) => b?.formats.includes(format) ?? true) ?? [];
  for (const format of formats) {
    const [old, fresh] =
      format === "Kubernetes"
        ? [beside(before, after, "old"), beside(after, before, "new")]
        : [a, b].map((value) => value?.render(format, false) ?? "");
    if (old !== fresh) return diffView(old, fresh);
    const hidden = b?.hidden.join(" or ");
    if (format === "Kubernetes" && hidden && before !== after)
      return h("p", { class: "faint" }, `They differ only in ${hidden}.`);
  }
  return a && b ? diffView("", "") : h("p", { class: "faint" }, "The value is empty.");
}
