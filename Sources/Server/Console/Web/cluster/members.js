/** @import { Member, Overview } from "./pulse.js" */
import { h } from "../common/dom.js";
import { count, size } from "../common/format.js";
import { badge, table } from "../common/widgets.js";
import { nameOf } from "./pulse.js";

/** By the newest term that a member reports. @param {Overview} overview */
export function leaderOf(overview) {
  const reports = overview.members.flatMap(({ report }) => (report?.leader ? [report] : []));
  const newest = reports.sort((a, b) => Number(BigInt(b.term ?? 0) - BigInt(a.term ?? 0)))[0];
  // The other members go on naming a leader for a while after it has stepped down.
  const own = overview.members.find(({ id }) => id === newest?.leader)?.report;
  if (own?.term && own.leader !== newest.leader) return null;
  return newest?.leader ?? (overview.is_leader ? overview.id : null);
}

/**
 * The committed entries that a member has not applied. For one without a report of its own: those that the leader does
 * not know it to store. Null if nobody tells.
 * @param {Overview} overview @param {Member} member
 */
export function lagOf(overview, member) {
  const leader = overview.members.find(({ id }) => id === leaderOf(overview));
  const position = BigInt(member.report?.applied ?? leader?.report?.matches?.[member.id] ?? 0);
  if (position === 0n) return null;
  const committed = overview.members.map(({ report }) => BigInt(report?.committed ?? 0));
  return Number(committed.reduce((a, b) => (a > b ? a : b), position) - position);
}

/** @param {Member} member */
export const isDown = (member) => !member.report && (member.report === null || !member.is_connected);

/** @param {Overview} overview @param {Member} member */
function roleOf(overview, member) {
  if (member.name === "" && isDown(member)) return badge("not started", "warn");
  if (isDown(member)) return badge("unreachable", "bad");
  if (member.report?.quarantine) return badge("quarantined", "bad");
  if (member.id === leaderOf(overview)) return badge("leader", "good");
  if (member.report?.leader === null || (member.id === overview.id && !overview.has_leader)) {
    return badge("no leader", "warn");
  }
  if (member.is_learner) return badge("learner");
  return badge(member.report ? "follower" : "connected");
}

/** @param {Member} member */
function versionOf({ report }) {
  if (!report) return "–";
  if (!report.martlet) return `etcd ${report.etcdserver}`;
  return [`Martlet ${report.martlet} `, h("span", { class: "faint" }, `API ${report.etcdserver}`)];
}

/** @param {Overview} overview */
export function membersTable(overview) {
  const members = overview.members.toSorted((a, b) => nameOf(a).localeCompare(nameOf(b), "en", { numeric: true }));
  const hasPriorities = members.some(({ report }) => report?.leader_priority);
  return table(
    ["Name", "Role", ...(hasPriorities ? [">Priority"] : []), "Version", ">Lag", ">In use", "Client URLs", "ID"],
    members.map((member) => {
      const [lag, used] = [lagOf(overview, member), member.report?.size_in_use];
      return [
        [h("bdi", {}, member.name || "–"), member.id === overview.id && h("span", { class: "faint" }, " this one")],
        roleOf(overview, member),
        ...(hasPriorities ? [member.report ? `${member.report.leader_priority ?? 0}` : "–"] : []),
        versionOf(member),
        h("span", { title: "Committed entries that it lacks" }, lag === null ? "–" : count(lag)),
        used === undefined ? "–" : size(used),
        h(
          "bdi",
          { title: member.peer_urls && `Peer URLs: ${member.peer_urls.join(", ")}` },
          member.client_urls?.join(", ") || "–",
        ),
        h("span", { class: "mono faint" }, member.id),
      ];
    }),
  );
}
