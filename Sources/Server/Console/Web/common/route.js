/** @import { Bytes } from "./bytes.js" */
import { percentDecode, percentEncode, showKey } from "./bytes.js";
import { h } from "./dom.js";

/**
 * @typedef {object} Route `#/VIEW/SUBJECT?TAB`
 * @property {string} view
 * @property {Bytes} subject
 * @property {boolean} isPrefix whether the subject is a level of keys.
 * @property {string} tab
 *
 * @typedef {(root: HTMLElement, signal: AbortSignal) => (route: Route) => void} View
 *   fills an element until the signal, and returns what takes its addresses.
 */

/** @param {string} hash @returns {Route} */
export function parseRoute(hash) {
  const [, view = "", subject = "", tab = ""] = /^#\/([^/?]*)\/?([^?]*)\??(.*)/s.exec(hash) ?? [];
  return { view, subject: percentDecode(subject), isPrefix: subject === "" || subject.endsWith("/"), tab };
}

/** A key that ends with a slash has it escaped, which tells it from the level. @param {Bytes} key */
export const keyAddress = (key) => `#/keys/${percentEncode(key).replace(/\/$/, "%2F")}`;

/** @param {Bytes} prefix */
export const prefixAddress = (prefix) => `#/keys/${percentEncode(prefix)}`;

/** At most so many bytes of a key stand in a list. */
const longest = 300;

/** @param {Bytes} key */
export const keyLabel = (key) => showKey(key.slice(0, longest)) + (key.length > longest ? "…" : "");

/** @param {Bytes} name @param {boolean} isPrefix */
export const keyLink = (name, isPrefix = false) =>
  h("a", { class: "key", href: isPrefix ? prefixAddress(name) : keyAddress(name) }, keyLabel(name));
