/** @import { Bytes } from "../common/bytes.js" */
import { byteOf, hexOf } from "../common/bytes.js";

/** @param {Bytes} bytes */
const rowsOf = (bytes) => bytes.match(/.{1,16}/gs) ?? [];

/** @param {Bytes} row */
const digitsOf = (row) => Array.from(row, hexOf).join(" ");

/** With offsets and characters. @param {Bytes} bytes */
export const hexDump = (bytes) =>
  rowsOf(bytes)
    .map(
      (row, i) =>
        `${(16 * i).toString(16).padStart(6, "0")}  ${digitsOf(row).padEnd(47)}  ${row.replace(/[^ -~]/g, "·")}`,
    )
    .join("\n");

/** What `parseHex` takes. @param {Bytes} bytes */
export const hexDigits = (bytes) => rowsOf(bytes).map(digitsOf).join("\n");

/** Null unless the text has pairs of digits alone, and white space between them. @param {string} text */
export function parseHex(text) {
  const words = text.split(/\s+/);
  if (words.some((word) => word.length % 2 === 1 || /[^0-9a-f]/i.test(word))) return null;
  return words.join("").replace(/../g, byteOf);
}
