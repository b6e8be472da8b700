/** @import { Sample } from "./samples.js" */
import { h, svg } from "../common/dom.js";
import { duration } from "../common/format.js";
import { panel } from "../common/widgets.js";
import { interval, longestPlot } from "./pulse.js";

/** @typedef {{ name: string, value: (sample: Sample) => number }} Series */

const [width, height] = [1000, 100];

/** The next round number, whose half is round, too. @param {number} value @param {number} base 10 or 2. */
function ceiling(value, base) {
  const power = base ** Math.floor(Math.log(value) / Math.log(base));
  return power * ([1, 2, 4, 6, 8].find((factor) => factor * power >= value) ?? 10);
}

/**
 * A line with gaps where nothing was measured.
 * @param {Sample[]} samples @param {(sample: Sample) => number[]} place
 */
function pathOf(samples, place) {
  let [path, last] = ["", -Infinity];
  for (const sample of samples) {
    const [x, y] = place(sample);
    // An average over the time in which the page was hidden is not a point of this line.
    if (Number.isNaN(y) || sample.seconds * 1000 > 4 * interval) continue;
    path += `${sample.time - last > 4 * interval ? "M" : "L"}${x.toFixed(1)} ${y.toFixed(1)}h0`;
    last = sample.time;
  }
  return path;
}

/**
 * @param {string} title @param {Sample[]} samples @param {Series[]} series
 * @param {{ format: (value: number) => string, least: number, base?: number, aside: string }} axis
 */
export function plot(title, samples, series, { format, least, base = 10, aside }) {
  const now = samples.at(-1)?.time ?? 0;
  const span = [60_000, 120_000, 300_000].find((time) => time >= now - (samples[0]?.time ?? 0)) ?? longestPlot;
  const top = ceiling(
    Math.max(least, ...series.flatMap(({ value }) => samples.map((sample) => value(sample) || 0))),
    base,
  );
  const lines = series.map(({ value }, i) =>
    svg("path", {
      class: `line series-${i}`,
      d: pathOf(samples, (sample) => [width * (1 - (now - sample.time) / span), height * (1 - value(sample) / top)]),
    }),
  );
  const legend = series.map(({ name, value }, i) => {
    const latest = samples
      .slice(-5)
      .map(value)
      .findLast((number) => !Number.isNaN(number));
    return h("span", { class: `series-${i}` }, `${name} `, h("b", {}, latest === undefined ? "–" : format(latest)));
  });
  return panel(
    title,
    aside,
    h(
      "div",
      { class: "plot" },
      h("div", { class: "legend" }, legend),
      h(
        "div",
        { class: "scale" },
        [top, top / 2, 0].map((value) => h("span", {}, value ? format(value) : "0")),
      ),
      svg(
        "svg",
        { viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none", "aria-hidden": "true" },
        svg("path", { class: "grid", d: [0, height / 2, height].map((y) => `M0 ${y}H${width}`).join("") }),
        lines.reverse(),
      ),
      h("div", { class: "times" }, h("span", {}, `${duration(span / 1000)} ago`), h("span", {}, "now")),
    ),
  );
}
