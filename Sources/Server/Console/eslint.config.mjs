// tsc finds undefined names and wrong types. eslint's own list of recommended rules is a package of npm alone.
const errors = [
  "array-callback-return",
  "default-case-last",
  "eqeqeq",
  "for-direction",
  "no-async-promise-executor",
  "no-cond-assign",
  "no-constant-binary-expression",
  "no-dupe-else-if",
  "no-duplicate-case",
  "no-duplicate-imports",
  "no-empty",
  "no-eval",
  "no-fallthrough",
  "no-implied-eval",
  "no-loss-of-precision",
  "no-new-func",
  "no-prototype-builtins",
  "no-script-url",
  "no-self-assign",
  "no-self-compare",
  "no-shadow",
  "no-unsafe-finally",
  "no-unsafe-optional-chaining",
  "no-unused-vars",
  "no-useless-escape",
  "no-var",
  "prefer-const",
  "use-isnan",
];
const markup = ["innerHTML", "outerHTML", "insertAdjacentHTML", "srcdoc"];

export default [
  {
    rules: {
      ...Object.fromEntries(errors.map((rule) => [rule, "error"])),
      "max-len": ["error", 120],
      "no-restricted-properties": ["error", ...markup.map((property) => ({ property, message: "Text stays text." }))],
    },
  },
];
