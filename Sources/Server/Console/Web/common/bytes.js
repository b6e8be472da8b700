/**
 * Keys and values are strings with one character for each byte. They compare as the store compares them.
 * @typedef {string} Bytes
 */

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** @param {string | undefined} text @returns {Bytes} */
export const fromBase64 = (text) => atob(text ?? "");

/** @param {Bytes} bytes */
export const toBase64 = (bytes) => btoa(bytes);

/** @param {Bytes} bytes */
export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let i = 0; i < bytes.length; i++) array[i] = bytes.charCodeAt(i);
  return array;
}

/** @param {string} text @returns {Bytes} */
export const fromText = (text) => fromArray(encoder.encode(text));

/** @param {Uint8Array} array @returns {Bytes} */
export function fromArray(array) {
  let bytes = "";
  for (let i = 0; i < array.length; i += 8192) bytes += String.fromCharCode(...array.subarray(i, i + 8192));
  return bytes;
}

/** Null unless the bytes are UTF-8. @param {Bytes} bytes */
function toText(bytes) {
  try {
    return decoder.decode(toArray(bytes));
  } catch {
    return null;
  }
}

/** Null unless the bytes are UTF-8 without control characters, other than tabs and line ends. @param {Bytes} bytes */
export const toPlainText = (bytes) => (/[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/.test(bytes) ? null : toText(bytes));

/** @param {string} byte */
export const hexOf = (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0");

/** @param {string} digits */
export const byteOf = (digits) => String.fromCharCode(parseInt(digits, 16));

/** @param {Bytes} bytes */
const escaped = (bytes) => Array.from(bytes, (byte) => `\\x${hexOf(byte)}`).join("");

/** A backslash, a space at either end, a character of several bytes, or a byte that is no printable ASCII. */
const unusual = /\\|^ | $|[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^ -~]/g;

/**
 * A key as text that `parseKey` turns back. What is no UTF-8, is invisible or reorders its line stands as `\xNN`.
 * @param {Bytes} key
 */
export const showKey = (key) =>
  key.replace(unusual, (part) => {
    if (part === "\\") return "\\\\";
    const text = toText(part);
    return text === null || /[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]/u.test(text) ? escaped(part) : text;
  });

/** @param {string} text @returns {Bytes} */
export const parseKey = (text) =>
  fromText(text).replace(/\\(?:x([0-9a-fA-F]{2})|\\)/g, (_, digits) => (digits ? byteOf(digits) : "\\"));

/** For an address. @param {Bytes} bytes */
export const percentEncode = (bytes) => bytes.replace(/[^\w./:@~-]/g, (byte) => `%${hexOf(byte).toUpperCase()}`);

/** @param {string} text @returns {Bytes} */
export const percentDecode = (text) => fromText(text).replace(/%([0-9a-fA-F]{2})/g, (_, digits) => byteOf(digits));

/** The first key behind those with a prefix; null if there is none. @param {Bytes} prefix */
export function prefixEnd(prefix) {
  let length = prefix.length;
  while (length > 0 && prefix[length - 1] === "\xff") length--;
  return length === 0 ? null : prefix.slice(0, length - 1) + String.fromCharCode(prefix.charCodeAt(length - 1) + 1);
}
