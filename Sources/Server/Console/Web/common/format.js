/** @param {number | bigint} number */
export const count = (number) => number.toLocaleString("en");

/** @param {number | bigint} number @param {string} noun */
export const counted = (number, noun) => `${count(number)} ${noun}${Number(number) === 1 ? "" : "s"}`;

/** With three digits at most behind the first. @param {number} number */
export const rounded = (number) =>
  number.toLocaleString("en", { maximumFractionDigits: number >= 100 ? 0 : number >= 1 ? 1 : 2 });

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.max(0, Math.min(4, Math.floor(Math.log2(bytes) / 10)));
  return `${rounded(power ? bytes / 1024 ** power : Math.round(bytes))} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {number} seconds */
export const latency = (seconds) => (seconds >= 1 ? `${rounded(seconds)} s` : `${rounded(seconds * 1000)} ms`);

/** @param {number} seconds */
export function duration(seconds) {
  const whole = Math.max(0, Math.round(seconds));
  /** @type {[number, string, number, string][]} */
  const units = [
    [86400, "d", 3600, "h"],
    [3600, "h", 60, "min"],
    [60, "min", 1, "s"],
  ];
  for (const [large, name, small, smallName] of units) {
    const rest = Math.floor((whole % large) / small);
    if (whole >= large) return `${count(Math.floor(whole / large))} ${name}${rest ? ` ${rest} ${smallName}` : ""}`;
  }
  return `${whole} s`;
}

/** As the tools print it. @param {bigint} id */
export const leaseName = (id) => id.toString(16).padStart(id < 0 ? 0 : 16, "0");
