// Kubernetes stores its built-in kinds as "k8s\0" and a `runtime.Unknown` in protobuf, and custom resources as JSON.
/** @import { Bytes } from "../common/bytes.js" */
/** @import { Fields } from "./protobuf.js" */
/** @import { Tree } from "./yaml.js" */
import { toBase64, toPlainText } from "../common/bytes.js";
import { bytesIn, decodeFields, numberIn } from "./protobuf.js";

/** @type {Record<string, Record<string, string> | undefined>} */
let schema = {};
const deepest = 32;
/** Go embeds these messages, so that their fields stand in place of them in JSON. */
const embedded = new Set([
  "volumeSource",
  "persistentVolumeSource",
  "handler",
  "localObjectReference",
  "rule",
  "ruleWithOperations",
  "ingressRuleValue",
  "ephemeralContainerCommon",
]);

/**
 * Gets the names of the fields, when the first value needs them. Without them fields have numbers.
 * @param {Bytes} value
 */
export async function prepareKubernetes(value) {
  if (!value.startsWith("k8s\0") || schema["meta.v1.ObjectMeta"]) return;
  schema = await fetch(new URL("kubernetes.json", import.meta.url))
    .then((response) => response.json())
    .catch(() => ({}));
}

/** @param {Bytes} bytes */
const textOf = (bytes) => toPlainText(bytes) ?? `base64:${toBase64(bytes)}`;

/** @param {Fields} fields */
function timeOf(fields) {
  const date = new Date(Number(numberIn(fields, 1)) * 1000);
  if (fields.size === 0 || Number.isNaN(date.getTime())) return fields.size ? String(numberIn(fields, 1)) : "";
  const micros = numberIn(fields, 2) / 1000n;
  return date.toISOString().replace(".000", micros ? `.${String(micros).padStart(6, "0")}` : "");
}

/** Messages that are scalars in JSON. @type {Map<string, (fields: Fields) => Tree>} */
const scalars = new Map(
  Object.entries({
    "meta.v1.Time": timeOf,
    "meta.v1.MicroTime": timeOf,
    "util.intstr.IntOrString": (/** @type {Fields} */ f) => (numberIn(f, 1) ? textOf(bytesIn(f, 3)) : numberIn(f, 2)),
    ...Object.fromEntries(
      ["api.resource.Quantity", "meta.v1.FieldsV1", "pkg.runtime.RawExtension"].map((type) => [
        type,
        (/** @type {Fields} */ fields) => textOf(bytesIn(fields, 1)),
      ]),
    ),
  }),
);

/** @param {bigint | Bytes} value @param {string} type empty if unknown. @param {number} depth @returns {Tree} */
function decode(value, type, depth) {
  if (typeof value === "bigint") return type === "bool" ? value !== 0n : value;
  const isText = type === "string" || type === "bytes" || (type === "" && !/[\0-\x1f]/.test(value));
  const fields = isText || depth > deepest ? null : decodeFields(value);
  if (fields === null) return textOf(value);
  if (type.endsWith(".ExtraValue")) return (fields.get(1) ?? []).map((item) => decode(item, "string", depth));
  return scalars.get(type)?.(fields) ?? message(fields, schema[type] ?? {}, depth + 1);
}

/** @param {Fields} fields @param {Record<string, string>} names @param {number} depth */
function message(fields, names, depth) {
  /** @type {Map<string, Tree>} */
  const tree = new Map();
  for (const [number, values] of fields) {
    const [name, type, isPointer] = names[number]?.split(" ") ?? [`field ${number}`, ""];
    const element = type.replace(/^\W+/, "");
    /** @type {Tree} */
    let value;
    if (type.startsWith("{}")) {
      const entries = values.map((entry) => decodeFields(String(entry)));
      value = new Map(
        entries.map((entry) => [textOf(bytesIn(entry, 1)), decode(entry?.get(2)?.[0] ?? "", element, depth)]),
      );
    } else {
      const decoded = values.map((item) => decode(item, element, depth));
      value = type.startsWith("[]") || decoded.length > 1 ? decoded : decoded[0];
    }
    // Go writes every string that is no pointer, also an empty one.
    if ((value === "" && !isPointer) || (name === "generation" && value === 0n)) continue;
    if (embedded.has(name) && value instanceof Map) for (const [inner, item] of value) tree.set(inner, item);
    else tree.set(name, value);
  }
  return tree;
}

/** Null for another value. @param {Bytes} value */
export function decodeKubernetes(value) {
  const envelope = value.startsWith("k8s\0") ? decodeFields(value.slice(4)) : null;
  const [meta, fields] = [1, 2].map((number) => decodeFields(bytesIn(envelope, number)));
  const [apiVersion, kind] = [1, 2].map((number) => textOf(bytesIn(meta, number)));
  if (!kind || !fields) return null;
  const group = apiVersion.includes("/") ? apiVersion.split(/[./]/)[0] : "core";
  // Another version of a kind may use the same numbers differently.
  const names = schema[`${group}.${apiVersion.split("/").at(-1)}.${kind}`] ?? { 1: "metadata meta.v1.ObjectMeta" };
  /** @type {Map<string, Tree>} */
  const object = new Map([
    ["apiVersion", apiVersion],
    ["kind", kind],
  ]);
  for (const [name, tree] of message(fields, names, 0)) object.set(name, tree);
  return object;
}

/** @param {Map<string, Tree> | null} object @returns {Map<string, Tree>[]} a Secret's data and its annotations. */
function secretParts(object) {
  const metadata = object?.get("metadata");
  const parts = [object?.get("data"), metadata instanceof Map && metadata.get("annotations")];
  return parts.map((part) => (part instanceof Map && object?.get("kind") === "Secret" ? part : new Map()));
}

/**
 * Leaves out what `kubectl` leaves out, and the contents of a Secret, which a shared screen should not show unasked.
 * @param {Map<string, Tree>} object
 * @param {{ object: Map<string, Tree> | null, word: string }} [other] contents that differ from its get the word.
 * @returns {string[]} what is hidden.
 */
export function conceal(object, other) {
  const metadata = object.get("metadata");
  const hidden = metadata instanceof Map && metadata.delete("managedFields") ? ["managedFields"] : [];
  const [own, others] = [object, other?.object ?? null].map(secretParts);
  const applied = "kubectl.kubernetes.io/last-applied-configuration";
  own.forEach((part, i) => {
    for (const [name, value] of part) {
      const differs = others[i].has(name) && others[i].get(name) !== value;
      if (i === 0 || name === applied) part.set(name, differs ? `hidden, ${other?.word}` : "hidden");
    }
  });
  return own[0].size > 0 || own[1].has(applied) ? ["secret data", ...hidden] : hidden;
}
