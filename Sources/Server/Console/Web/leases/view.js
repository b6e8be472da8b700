import { call, mapFew } from "../common/api.js";
import { input } from "../common/dialog.js";
import { h, update } from "../common/dom.js";
import { failure, isPassing } from "../common/failure.js";
import { count, duration, leaseName } from "../common/format.js";
import { repeat, sleep } from "../common/repeat.js";
import { bar, loading, pager, prose, state, table } from "../common/widgets.js";
import { LeasePane, parseLease } from "./lease.js";

const pageSize = 25;
/** Each lease of the page is a call to the leader, and the list has all IDs. */
const pause = 5000;

/** @type {import("../common/route.js").View} */
export function leasesView(root, end) {
  /** @type {bigint[] | null} */
  let ids = null;
  /** @type {{ id: bigint, left: number, granted: number }[]} */
  let rows = [];
  let [first, matching] = [0, 0];
  /** @type {LeasePane | null} */
  let pane = null;
  const filter = input({
    type: "search",
    placeholder: "Filter by ID",
    "aria-label": "Filter by ID",
    "aria-keyshortcuts": "/",
    oninput: () => turn(0),
    onkeydown: (event) => {
      if (event.key === "Enter" && parseLease(filter.value) !== null) location.hash = `#/leases/${filter.value.trim()}`;
    },
  });
  const [total, list, detail] = [
    h("span", { class: "faint" }),
    h("div", { class: "list" }, loading()),
    h("div", { class: "detail" }),
  ];
  root.append(h("div", { class: "side" }, h("div", { class: "toolbar" }, filter, total), list), detail);

  /** @param {number} to */
  function turn(to) {
    first = to;
    wake();
  }
  function render() {
    if (!ids) return;
    update(total, `${count(ids.length)} in all`);
    const advice = prose("A key with a lease is deleted when the lease ends. `martletctl lease grant 60` makes one.");
    update(
      list,
      rows.length === 0
        ? ids.length
          ? state("No lease has this ID")
          : state("No leases", ...advice)
        : table(
            ["ID", ">Left", "", ">Granted"],
            rows.map(({ id, left, granted }) => [
              h(
                "a",
                { class: "mono", href: `#/leases/${leaseName(id)}`, "aria-current": id === pane?.id && "true" },
                leaseName(id),
              ),
              left < 0 ? "ended" : duration(left),
              bar(granted && left / granted),
              left < 0 ? "" : duration(granted),
            ]),
          ),
      pager(first, pageSize, matching, turn),
    );
  }
  /** @param {AbortSignal} signal */
  async function refresh(signal) {
    /** @type {{ ID: string }[]} */
    const leases = (await call("lease/leases", {}, signal)).leases ?? [];
    const all = [...BigInt64Array.from(leases, ({ ID }) => BigInt(ID)).sort()];
    const text = filter.value.trim().toLowerCase();
    const found = text ? all.filter((id) => leaseName(id).includes(text)) : all;
    if (first >= found.length) first = 0;
    rows = await mapFew(found.slice(first, first + pageSize), async (id) => {
      const lease = await call("lease/timetolive", { ID: String(id) }, signal);
      return { id, left: Number(lease.TTL ?? 0), granted: Number(lease.grantedTTL ?? 0) };
    });
    [ids, matching] = [all, found.length];
    render();
  }
  const wake = repeat(async (signal) => {
    await Promise.all([
      pane?.refresh(signal),
      refresh(signal).catch((error) => {
        signal.throwIfAborted();
        if (isPassing(error) && ids) return;
        ids = null;
        update(
          list,
          failure(
            error,
            "The list needs the right to read the keys of all leases. Enter an ID above, or follow the link at a key.",
          ),
        );
      }),
    ]);
    await sleep(pause + (ids?.length ?? 0) / 2, signal);
  }, end);

  return ({ subject }) => {
    const id = parseLease(subject);
    pane = id === null ? null : new LeasePane(detail, id);
    if (!pane)
      update(
        detail,
        subject
          ? state("This is no lease's ID", "It has up to 16 hexadecimal digits.")
          : state("Choose a lease to see its keys"),
      );
    root.classList.toggle("has-subject", subject !== "");
    render();
    wake();
  };
}
