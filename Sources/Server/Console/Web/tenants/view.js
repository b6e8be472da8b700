// The page of tenants. The member sends only those whose whole prefix the user may read.
/** @import { Tenant } from "./table.js" */
import { CallError, inspect } from "../common/api.js";
import { fromBase64 } from "../common/bytes.js";
import { input } from "../common/dialog.js";
import { h, update } from "../common/dom.js";
import { failure, isPassing } from "../common/failure.js";
import { repeat, sleep } from "../common/repeat.js";
import { keyLink } from "../common/route.js";
import { choice, loading, notice, pager, panel, prose, state, table } from "../common/widgets.js";
import { fullness, tenantTable } from "./table.js";

/** @typedef {{ tenants: Tenant[], ignored: { key: string, reason: string }[], has_retention: boolean }} Report */

const pageSize = 50;
/** The milliseconds between two reports, plus `pausePerTenant` for each tenant in the last one. */
const pause = 3000;
const pausePerTenant = 5;

/**
 * The member sends the tenants by name, and sorting is stable, so equal tenants keep that order.
 * @type {Record<string, (a: Tenant, b: Tenant) => number>}
 */
const orders = {
  Name: () => 0,
  Size: (a, b) => b.bytes - a.bytes,
  Fullness: (a, b) => fullness(b) - fullness(a),
  Writes: (a, b) => b.put_bytes_per_second - a.put_bytes_per_second,
};

/** @param {Report} report */
function ignoredPanel({ ignored }) {
  const rows = ignored.slice(0, pageSize).map(({ key, reason }) => [keyLink(fromBase64(key)), reason]);
  const aside = ignored.length > pageSize ? `The first ${pageSize} of ${ignored.length}` : "Their limits do not hold";
  return ignored.length > 0 && panel("Ignored definitions", aside, table(["Key", "Reason"], rows));
}

/** @param {Report} report */
function retentionNotice({ tenants, has_retention }) {
  const text = "This member has no `--auto-compaction-retention`. Tenants may not compact, so their history grows.";
  return tenants.length > 0 && !has_retention && notice("note", ...prose(text));
}

function noTenants() {
  const advice = "You see a tenant if you may read its whole prefix. `martletctl tenant add` defines one.";
  return state("No tenants", ...prose(advice));
}

/** @type {import("../common/route.js").View} */
export function tenantsView(root, end) {
  /** @type {Report | null} */
  let report = null;
  /** @type {unknown} */
  let error = null;
  let order = "Name";
  let first = 0;
  const filter = input({
    type: "search",
    placeholder: "Filter by name or prefix",
    "aria-label": "Filter by name or prefix",
    "aria-keyshortcuts": "/",
    oninput: () => turn(0),
  });
  const body = h("div", { class: "stack" }, loading());
  root.append(h("div", { class: "toolbar" }, filter), body);

  /** @param {number} to */
  function turn(to) {
    first = to;
    render();
  }
  /** @param {Report} report */
  function tenantPanel({ tenants }) {
    if (tenants.length === 0) return panel("Tenants", null, noTenants());
    const text = filter.value.trim().toLowerCase();
    const found = tenants.filter(({ name, prefix }) => [name, prefix].some((own) => own.toLowerCase().includes(text)));
    if (found.length === 0) return panel("Tenants", null, state("No tenant matches"));
    if (first >= found.length) first = 0;
    const sorter = choice("Sort by", Object.keys(orders), order, (name) => {
      order = name;
      turn(0);
    });
    return panel(
      "Tenants",
      found.length > 1 && sorter,
      tenantTable(found.sort(orders[order]).slice(first, first + pageSize)),
      pager(first, pageSize, found.length, turn),
      h("p", { class: "faint" }, "Reads, watches, and waiting and refused writes are those at this member."),
    );
  }
  function render() {
    if (report) update(body, tenantPanel(report), ignoredPanel(report), retentionNotice(report));
    else if (error) update(body, failure(error, "It needs the right to read a tenant's prefix."));
  }
  repeat(async (signal) => {
    try {
      report = await inspect("tenants", signal);
      error = null;
    } catch (caught) {
      signal.throwIfAborted();
      if (!isPassing(caught)) report = null;
      error = caught;
    }
    render();
    // Each refusal is a line of the audit log, and a login wakes the loop.
    const isRefused = error instanceof CallError && error.needsLogin;
    await sleep(isRefused ? 3_600_000 : pause + pausePerTenant * (report?.tenants.length ?? 0), signal);
  }, end);
  return render;
}
