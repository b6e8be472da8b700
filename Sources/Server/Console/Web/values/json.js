const token = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/gs;
/** Deeper levels are not indented further: the text would grow with the square of the depth. */
const deepest = 40;

/** The parsed object or array; null for anything else. Its numbers may be rounded. @param {string} text */
export function parseDocument(text) {
  if (!/^\s*[{[]/.test(text)) return null;
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

/**
 * Changes only the white space between tokens, so that long numbers, escapes and repeated names stay as they are.
 * @param {string} text valid JSON.
 */
export function indentJSON(text) {
  let [result, depth, last] = ["", 0, ""];
  for (const [next] of text.matchAll(token)) {
    const [opened, closes] = [last === "{" || last === "[", next === "}" || next === "]"];
    if (closes) depth--;
    if (last === "," || opened !== closes) result += `\n${"  ".repeat(Math.min(depth, deepest))}`;
    result += next === ":" ? ": " : next;
    if (next === "{" || next === "[") depth++;
    last = next;
  }
  return result;
}
