// What is wrong, and its remedy. The limits are those of `martletctl doctor`.
/** @import { Member, Overview } from "./pulse.js" */
import { count, size } from "../common/format.js";
import { isDown, lagOf } from "./members.js";
import { nameIn, nameOf } from "./pulse.js";

/** @typedef {{ kind: "error" | "warning", text: string, remedy: string }} Finding the remedy has no text of users. */

const laggingEntries = 5000;
const nearQuota = 0.8;
const makeSpace =
  "Delete keys under the largest prefixes and run `martletctl compaction REVISION`, or raise " +
  "`--quota-backend-bytes`.";
const stopWriter =
  "If a runaway writes there, stop it and delete its keys, under Kubernetes with kubectl: the cluster compacts by " +
  "itself. Otherwise raise `--quota-backend-bytes`.";

/** @param {Overview} overview @param {Member} member @returns {Generator<Finding>} */
function* ofMember(overview, member) {
  const [name, { id, report }] = [nameOf(member), member];
  const replace = `martletctl member replace ${id}${member.is_learner ? " --learner" : ""}`;
  if (member.name === "" && isDown(member)) {
    const remedy = `Start it, or run \`martletctl member remove ${id}\`.`;
    yield { kind: "warning", text: `${name} was added, but has not started.`, remedy };
  } else if (isDown(member)) {
    const replacement = overview.has_leader ? ` If its data are lost: \`${replace}\`.` : "";
    const remedy = `Start it, or check the network.${replacement}`;
    yield { kind: "warning", text: `${name} does not answer at its peer URL.`, remedy };
  } else if (report?.quarantine || (id === overview.id && overview.is_quarantined)) {
    const remedy =
      `Take it out of the clients' endpoints. Then run \`${replace}\`, or start it ` +
      "with `--resync-corrupt-member`.";
    yield { kind: "error", text: `${name} is in quarantine: ${report?.quarantine ?? "its data differ"}.`, remedy };
  } else if (report?.is_disk_full) {
    yield {
      kind: "error",
      text: `The disk of ${name} is full.`,
      remedy: "Free space on it, or delete keys and compact.",
    };
  } else if (report?.refuses_for_disk || report?.disk_stall_seconds) {
    const remedy = "Check the disk and the programs that use it. The member recovers without a restart.";
    yield report.refuses_for_disk
      ? { kind: "error", text: `${name} refuses clients: its disk is stalled.`, remedy }
      : { kind: "warning", text: `The disk of ${name} has hung for ${report.disk_stall_seconds} s.`, remedy };
  } else if (report?.is_installing_snapshot) {
    yield { kind: "warning", text: `${name} is installing a snapshot.`, remedy: "Wait: it is catching up." };
  } else if ((lagOf(overview, member) ?? 0) > laggingEntries) {
    const remedy = "Wait if it has just started. Otherwise check its disk, processor and network.";
    yield { kind: "warning", text: `${name} is ${count(lagOf(overview, member) ?? 0)} entries behind.`, remedy };
  }
}

/** @param {Overview} overview @returns {Generator<Finding>} */
function* ofCluster(overview) {
  if (!overview.has_leader) {
    const remedy =
      "Start the members that are down, and check the network between their peer URLs. If a majority is " +
      "lost for good, run `martletutl recover` on a survivor, or restore a backup.";
    yield { kind: "error", text: "This member has no quorum.", remedy };
  }
  const kinds = new Set(overview.alarms.map(({ kind }) => kind));
  for (const kind of kinds) {
    const names = overview.alarms.filter((alarm) => alarm.kind === kind).map(({ member }) => nameIn(overview, member));
    const [effect, remedy] =
      kind === "NOSPACE"
        ? ["puts are refused", `${makeSpace} If it stays: \`martletctl alarm disarm\`.`]
        : kind === "CORRUPT"
          ? [
              "the members' data differ, and nothing can be changed",
              "`martletctl endpoint hashkv --cluster` shows which one differs. Replace it, then run " +
                "`martletctl alarm disarm`.",
            ]
          : ["its kind is unknown", "Run `martletctl alarm disarm`."];
    yield { kind: "error", text: `${kind} alarm of ${names.join(", ")}: ${effect}.`, remedy };
  }
  const share = overview.size_in_use / overview.quota;
  if (overview.quota > 0 && share >= nearQuota && !kinds.has("NOSPACE")) {
    const { filling_prefix: filling, reserve } = overview;
    const isInReserve = reserve > 0 && share >= 1;
    const text =
      `The data take ${Math.floor(share * 100)} % of the quota` +
      (isInReserve ? ": writers that grow are refused." : ".") +
      (filling ? ` The store is filled by ${filling.name}, which has ${size(filling.bytes)}.` : "");
    yield { kind: isInReserve ? "error" : "warning", text, remedy: reserve > 0 ? stopWriter : makeSpace };
  }
}

/** The most severe first. @param {Overview} overview */
export const findingsOf = (overview) =>
  [...ofCluster(overview), ...overview.members.flatMap((member) => [...ofMember(overview, member)])].sort(
    (a, b) => Number(b.kind === "error") - Number(a.kind === "error"),
  );
