// The table of tenants, with what each uses against its limits.
import { fromText } from "../common/bytes.js";
import { h } from "../common/dom.js";
import { count, rounded, size } from "../common/format.js";
import { keyLabel, keyLink } from "../common/route.js";
import { badge, bar, table } from "../common/widgets.js";

/**
 * @typedef {{ name: string, prefix: string, max_bytes: number | null, write_rate: number | null, keys: number,
 *   bytes: number, leases: number, watches: number, put_bytes_per_second: number, reads_per_second: number,
 *   waiting_writes: number, refused_for_space: number, refused_for_rate: number, slowed: boolean }} Tenant
 */

/** The share of a limit from which a tenant is marked, as in `martletctl doctor`. */
const nearLimit = 0.8;

/** The share of its space that a tenant uses, which is 0 without a limit. @param {Tenant} tenant */
export const fullness = ({ bytes, max_bytes }) => (max_bytes === null ? 0 : bytes / max_bytes);

/**
 * Returns two cells: an amount, and the limit that it counts against.
 * @param {number} used @param {number | null} limit @param {string} unit
 */
function againstLimit(used, limit, unit) {
  const amount = `${size(used)}${unit}`;
  if (limit === null) return [amount, h("span", { class: "faint" }, "no limit")];
  const share = used / limit;
  const tint = share >= 1 ? "bad" : share >= nearLimit ? "warn" : "faint";
  return [amount, h("span", { class: `limit ${tint}` }, bar(share), `of ${size(limit)}${unit}`)];
}

/** @param {Tenant} tenant */
function badges(tenant) {
  const share = fullness(tenant);
  return [
    share >= 1 ? badge("full", "bad") : share >= nearLimit && badge("nearly full", "warn"),
    tenant.slowed && badge("slowed for its history", "warn"),
    tenant.waiting_writes > 0 && badge(`${count(tenant.waiting_writes)} waiting`, "faint"),
  ];
}

/** The view of keys opens only prefixes that end with a slash. @param {Tenant} tenant */
function prefixLabel(tenant) {
  const prefix = fromText(tenant.prefix);
  return prefix.endsWith("/") ? keyLink(prefix, true) : h("span", { class: "key" }, keyLabel(prefix));
}

/** @param {Tenant} tenant */
function refusals({ refused_for_space: space, refused_for_rate: rate }) {
  const reasons = [space > 0 && `${count(space)} for space`, rate > 0 && `${count(rate)} for rate`];
  return space + rate === 0 ? "0" : reasons.map((text) => text && h("div", {}, text));
}

/** @param {Tenant[]} tenants */
export const tenantTable = (tenants) =>
  table(
    ["Tenant", "Prefix", ">Size", "", ">Writes", "", ">Keys", ">Leases", ">Reads/s", ">Watches", ">Refused"],
    tenants.map((tenant) => [
      h("div", { class: "tenant" }, h("b", {}, tenant.name), badges(tenant)),
      prefixLabel(tenant),
      ...againstLimit(tenant.bytes, tenant.max_bytes, ""),
      ...againstLimit(tenant.put_bytes_per_second, tenant.write_rate, "/s"),
      count(tenant.keys),
      count(tenant.leases),
      rounded(tenant.reads_per_second),
      count(tenant.watches),
      refusals(tenant),
    ]),
  );
