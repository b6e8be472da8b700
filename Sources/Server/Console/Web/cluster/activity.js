// The busiest clients and prefixes, as in `martletctl top`.
import { CallError, inspect } from "../common/api.js";
import { fromBase64 } from "../common/bytes.js";
import { h, update } from "../common/dom.js";
import { failure, isPassing } from "../common/failure.js";
import { rounded, size } from "../common/format.js";
import { repeat, sleep } from "../common/repeat.js";
import { keyLabel, keyLink } from "../common/route.js";
import { choice, loading, panel, state, table } from "../common/widgets.js";

/**
 * @typedef {{ reads: number, writes: number, request_bytes: number, response_bytes: number }} Load
 * @typedef {{ milliseconds: number, sampled: boolean, clients: (Load & { address: string, user: string })[],
 *   prefixes: (Load & { prefix: string })[] }} Activity
 */

const rowLimit = 8;

/** @param {Activity} activity @param {string} by */
function activityTable(activity, by) {
  const seconds = Math.max(activity.milliseconds, 100) / 1000;
  /** @param {Load} load */
  const rates = (load) => [
    rounded(load.reads / seconds),
    rounded(load.writes / seconds),
    `${size((load.request_bytes + load.response_bytes) / seconds)}/s`,
  ];
  const rows =
    by === "Clients"
      ? activity.clients.map((row) => [[row.address, " ", h("bdi", { class: "faint" }, row.user)], ...rates(row)])
      : activity.prefixes.map((row) => {
          const name = fromBase64(row.prefix);
          return [
            name.endsWith("/") ? keyLink(name, true) : h("span", { class: "key" }, keyLabel(name) || "–"),
            ...rates(row),
          ];
        });
  if (rows.length === 0) return state("No calls", "No client has called this member in the last seconds.");
  return table([by === "Clients" ? "Client" : "Prefix", ">Reads/s", ">Writes/s", ">Traffic"], rows.slice(0, rowLimit));
}

/** @param {HTMLElement} root @param {AbortSignal} end */
export function showActivity(root, end) {
  let by = "Clients";
  /** @type {Activity | null} */
  let activity = null;
  /** @type {unknown} */
  let error = null;
  function render() {
    const switcher =
      activity &&
      choice("Busiest by", ["Clients", "Prefixes"], by, (name) => {
        by = name;
        render();
      });
    const body = activity
      ? activityTable(activity, by)
      : error
        ? failure(error, "It needs the role `root`.")
        : loading();
    update(root, panel(`Busiest at this member${activity?.sampled ? ", by a sample" : ""}`, switcher, body));
  }
  render();
  repeat(async (signal) => {
    try {
      [activity, error] = [await inspect("activity", signal), null];
    } catch (caught) {
      signal.throwIfAborted();
      [activity, error] = [isPassing(caught) ? activity : null, caught];
    }
    render();
    // Each refusal is a line of the audit log.
    await sleep(error instanceof CallError && (error.isForbidden || error.needsLogin) ? 3_600_000 : 4000, signal);
  }, end);
}
