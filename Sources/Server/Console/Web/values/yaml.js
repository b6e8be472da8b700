/** @typedef {string | bigint | boolean | any[] | Map<string, any>} Tree its elements are trees. */

const plain =
  /^(?!(?:true|false|null|yes|no|on|off|y|n|0x\w+|[-+.\d][\d._e-]*)$)[\w/.](?:[\w/.@+=,()<>' -]|:(?=\S))*(?<! )$/i;

/** @param {string} text */
const scalar = (text) => (text.length < 4096 && plain.test(text) ? text : JSON.stringify(text));

/** The first line follows a name or a dash if `isInline`. @param {Tree} tree @returns {[boolean, string[]]} */
function linesOf(tree) {
  /** @param {string} line */
  const indented = (line) => `  ${line}`;
  if (typeof tree === "string" && /^\S.*\n./s.test(tree) && !/[\0-\x08\x0b-\x1f]/.test(tree)) {
    return [true, [tree.endsWith("\n") ? "|" : "|-", ...tree.replace(/\n$/, "").split("\n")]];
  }
  if (typeof tree !== "object") return [true, [typeof tree === "string" ? scalar(tree) : String(tree)]];
  if (Array.isArray(tree)) {
    return [false, tree.flatMap((item) => linesOf(item)[1].map((line, i) => (i ? indented(line) : `- ${line}`)))];
  }
  if (tree.size === 0) return [true, ["{}"]];
  return [
    false,
    [...tree].flatMap(([name, value]) => {
      const [isInline, lines] = linesOf(value);
      if (isInline) return [`${scalar(name)}: ${lines[0]}`, ...lines.slice(1).map(indented)];
      return [`${scalar(name)}:`, ...(Array.isArray(value) ? lines : lines.map(indented))];
    }),
  ];
}

/** In the manner of `kubectl get -o yaml`; for reading, not for `apply`. @param {Tree} tree */
export const yaml = (tree) => linesOf(tree)[1].join("\n");
