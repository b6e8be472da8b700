/** @import { Bytes } from "../common/bytes.js" */

/**
 * A varint is signed; every other kind of value is its bytes.
 * @typedef {Map<number, (bigint | Bytes)[]>} Fields by their numbers.
 */

/** Null if it is no message. @param {Bytes} bytes @returns {Fields | null} */
export function decodeFields(bytes) {
  /** @type {Fields} */
  const fields = new Map();
  let position = 0;
  function varint() {
    for (let [value, shift] = [0n, 0n]; shift < 70n && position < bytes.length; shift += 7n) {
      const byte = bytes.charCodeAt(position++);
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return BigInt.asIntN(64, value);
    }
    return null;
  }
  /** @param {bigint | null} length */
  const take = (length) =>
    length === null || length < 0n || length > bytes.length - position
      ? null
      : bytes.slice(position, (position += Number(length)));
  while (position < bytes.length) {
    const tag = varint() ?? 0n;
    const [number, type] = [Number(tag >> 3n), Number(tag & 7n)];
    const value = type === 0 ? varint() : take(type === 2 ? varint() : type === 1 ? 8n : type === 5 ? 4n : null);
    if (value === null || number < 1 || number >= 2 ** 29) return null;
    const values = fields.get(number) ?? [];
    values.push(value);
    fields.set(number, values);
  }
  return fields;
}

/** @param {Fields | null} fields @param {number} number */
export const bytesIn = (fields, number) => fields?.get(number)?.findLast((value) => typeof value === "string") ?? "";

/** @param {Fields} fields @param {number} number */
export const numberIn = (fields, number) => fields.get(number)?.findLast((value) => typeof value === "bigint") ?? 0n;
