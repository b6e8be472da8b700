/** @import { Overview } from "./pulse.js" */
/** @import { Sample } from "./samples.js" */
import { h, update } from "../common/dom.js";
import { failure } from "../common/failure.js";
import { count, counted, latency, rounded, size } from "../common/format.js";
import { bar, loading, notice, panel, prose, state } from "../common/widgets.js";
import { cheap, showUsage } from "../keys/usage.js";
import { showActivity } from "./activity.js";
import { findingsOf } from "./findings.js";
import { isDown, membersTable } from "./members.js";
import { plot } from "./plot.js";
import { pulse } from "./pulse.js";

/**
 * @param {string} name
 * @param {import("../common/dom.js").Child} value @param {import("../common/dom.js").Child[]} note
 */
const tile = (name, value, ...note) =>
  h("div", { class: "tile" }, h("span", {}, name), h("strong", {}, value), h("span", {}, note));

/** @param {Overview} overview @param {import("./findings.js").Finding[]} findings */
function tiles(overview, findings) {
  const { members, quota, size_in_use: used } = overview;
  const [health, kind] = pulse.error
    ? ["Unknown", "bad"]
    : !overview.has_leader
      ? ["No quorum", "bad"]
      : findings[0]?.kind === "error"
        ? ["Failing", "bad"]
        : findings.length
          ? ["Needs attention", "warn"]
          : ["Healthy", "good"];
  const compacted = BigInt(overview.compact_revision);
  return h(
    "div",
    { class: "tiles" },
    tile(
      "Cluster",
      h("span", { class: kind }, health),
      `${members.filter((member) => !isDown(member)).length} of ${counted(members.length, "member")} reachable`,
    ),
    tile(
      "Keys",
      // The empty store of a member that has not caught up is not an empty cluster.
      overview.access === "undecided" ? "Unknown" : count(overview.keys),
      `${count(overview.watches)} ${overview.watches === 1 ? "watch" : "watches"} at this member`,
    ),
    tile("Revision", overview.revision, compacted > 0n ? `history from ${compacted} on` : "never compacted"),
    tile("Data", size(used), ...(quota > 0 ? [bar(used / quota), ` of ${size(quota)}`] : ["no quota"])),
  );
}

/** @param {Overview} overview @param {Sample[]} samples */
function plots({ quota, size_in_use: used }, samples) {
  const time = { format: latency, least: 0.002, aside: "this member" };
  return h(
    "div",
    { class: "plots" },
    plot(
      "Calls a second",
      samples,
      [
        { name: "reads", value: (s) => s.reads.rate },
        { name: "writes", value: (s) => s.writes.rate },
        { name: "revisions", value: (s) => s.revisions },
      ],
      { format: rounded, least: 10, aside: "this member; the cluster's revisions" },
    ),
    plot(
      "Latency",
      samples,
      [
        { name: "reads", value: (s) => s.reads.mean },
        { name: "writes", value: (s) => s.writes.mean },
        { name: "writes p99", value: (s) => s.writes.p99 },
      ],
      time,
    ),
    plot(
      "Sync of the log",
      samples,
      [
        { name: "mean", value: (s) => s.syncs.mean },
        { name: "p99", value: (s) => s.syncs.p99 },
      ],
      time,
    ),
    plot(
      "Size",
      samples,
      [
        { name: "in use", value: (s) => s.sizeInUse },
        { name: "file", value: (s) => s.size },
        // Far from the quota, its line would flatten the others.
        ...(quota > 0 && used > quota / 8 ? [{ name: "quota", value: () => quota }] : []),
      ],
      {
        format: size,
        least: 1 << 16,
        base: 2,
        aside: quota > 0 ? `${rounded((100 * used) / quota)} % of the quota` : "",
      },
    ),
  );
}

/** @type {import("../common/route.js").View} */
export function clusterView(root, signal) {
  const [top, activity, usage] = [h("div", { class: "stack" }), h("div"), h("div")];
  root.append(top, h("div", { class: "columns" }, activity, usage));
  let [hasActivity, hasUsage] = [false, false];
  function render() {
    const { overview, error, samples } = pulse;
    if (!overview) return update(top, error ? failure(error, "") : loading());
    const findings = findingsOf(overview);
    const hint = overview.access === "refused" ? "Log in for names, versions and lag" : null;
    update(
      top,
      tiles(overview, findings),
      h(
        "div",
        { class: "findings" },
        findings.map(({ kind, text, remedy }) => notice(kind, h("strong", {}, text), " ", ...prose(remedy))),
      ),
      panel("Members", hint, membersTable(overview)),
      plots(overview, samples),
    );
    const obstacle = overview.access === "refused" ? "Log in to see this" : "The member has not caught up";
    // These two endpoints would also take the browser's certificate for a user.
    if (!hasActivity && overview.access === "granted") showActivity(activity, signal);
    hasActivity ||= overview.access === "granted";
    if (!hasActivity) update(activity, panel("Busiest at this member", null, state(obstacle)));
    if (hasUsage) return undefined;
    hasUsage = overview.access === "granted" && overview.has_leader;
    if (hasUsage)
      showUsage(usage, "", overview.keys, overview.keys <= cheap.keys && overview.size <= cheap.bytes, signal);
    else update(usage, panel("Largest prefixes", null, state(overview.has_leader ? obstacle : "This needs a leader")));
    return undefined;
  }
  pulse.addEventListener("change", render, { signal });
  render();
  return () => {};
}
