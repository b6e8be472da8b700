// Seeded properties of the page's parsers and formats. test_properties.py runs it in the page; it gives the failures.
async (seed) => {
  const load = (name) => import(`/console/${name}.js`);
  const [bytes, route, rights, hex, json, diff, value, kubernetes, samples] = await Promise.all(
    ["common/bytes", "common/route", "common/rights", "values/hex", "values/json", "values/diff", "values/value"]
      .concat("values/kubernetes", "cluster/samples")
      .map(load),
  );
  await kubernetes.prepareKubernetes("k8s\0");
  const below = (bound) => Math.floor(((seed = (seed * 48271) % 2147483647) / 2147483647) * bound);
  const pick = (list) => list[below(list.length)];
  const some = (most, make) => Array.from({ length: below(most + 1) }, make);
  const pieces = [..."\\x41%/?# .+\0\n\r", "\\x41", "%2F", ...["é", "\u202e", "\ufeff", "😀"].map(bytes.fromText)];
  const blob = (most) => some(most, () => (below(3) ? pick(pieces) : String.fromCharCode(below(256)))).join("");
  const failures = [];
  const check = (name, input, holds) => holds || failures.push(`${name}: ${JSON.stringify(input)}`);
  const tree = (depth) =>
    pick([
      () => below(99),
      () => blob(4) + pick(["", '"', "{", ",", ":"]),
      () => (depth ? some(3, () => tree(depth - 1)) : null),
      () => (depth ? Object.fromEntries(some(3, () => [blob(3), tree(depth - 1)])) : true),
    ])();
  const field = (number, contents) => String.fromCharCode((number << 3) | 2, contents.length & 0x7f) + contents;
  const message = (depth) =>
    some(3, () =>
      below(3) ? field(1 + below(9), depth ? message(depth - 1) : blob(2)) : String.fromCharCode(8 + 8 * below(9), 1),
    ).join("");

  for (let round = 0; round < 1000; round++) {
    const key = blob(8) || "a";
    const shown = bytes.showKey(key);
    check("key as text", key, bytes.parseKey(shown) === key && !/\p{C}/u.test(shown));
    const address = route.parseRoute(new URL(route.keyAddress(key), location.href).hash);
    check("key as address", key, address.subject === key && !address.isPrefix && address.tab === "");
    check("hex", key, hex.parseHex(hex.hexDigits(key + key)) === key + key);

    const data = [tree(3)];
    check("JSON", data, json.indentJSON(JSON.stringify(data, null, below(2))) === JSON.stringify(data, null, 2));

    const texts = [0, 1].map(() => some(12, () => pick("abc")).join("\n"));
    const lines = diff.diff(...texts);
    const side = (other) => lines.flatMap(([mark, line]) => (mark === other ? [] : [line])).join("\n");
    check("diff", texts, side("+") === texts[0] && side("-") === texts[1]);

    const word = () => some(2, () => pick("\0a\xff")).join("");
    const [bounds, ...ranges] = [0, 1, 2, 3].map(() => ({ from: word(), to: below(4) ? word() : null }));
    const has = (probe) => (range) => range.from <= probe && (range.to === null || probe < range.to);
    const [parts, probe, prefix] = [rights.within(ranges, bounds), word(), word()];
    const expected = Number(ranges.some(has(probe)) && has(probe)(bounds));
    check("ranges", [ranges, bounds, probe], parts.filter(has(probe)).length === expected);
    check("prefix", [prefix, probe], has(probe)(rights.under(prefix)) === probe.startsWith(prefix));

    // Whatever follows the magic bytes, each format can be shown.
    const type = field(1, "v1") + field(2, pick(["Pod", "Secret", "Node", "constructor"]));
    const object = `k8s\0${field(1, type)}${field(2, message(3))}${below(4) ? "" : blob(2)}`;
    const analysis = value.analyze(object);
    for (const format of analysis.formats) check(format, object, analysis.render(format, below(2) === 0).length > 0);
  }

  const { leaderOf } = await load("cluster/members");
  const members = [
    { id: "a", report: { term: "5", leader: null } },
    { id: "b", report: { term: "5", leader: "a" } },
  ];
  check("a leader that has stepped down", members, leaderOf({ id: "a", members }) === null);
  const histogram = (counts, sum) => ({ bounds: [1, 2, 4], counts, sum });
  const between = samples.durationsBetween(histogram([5, 0, 0, 0], 1), histogram([103, 0, 2, 0], 51), 2);
  check("durations", between, between.rate === 50 && between.mean === 0.5 && between.p99 === 3);
  check("restart", null, Number.isNaN(samples.durationsBetween(histogram([5], 1), histogram([1], 1), 2).rate));
  return failures;
};
