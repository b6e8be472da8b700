internal import Base
internal import MartletCommandSupport
internal import MartletOperations

/// Formats the output of `recover`: the plan before the recovery, and the result and the next steps after it.
struct RecoveryReport {
    let survivors: [Survivor]
    let chosen: Survivor
    let walDirectory: String?

    var plan: String {
        let table: Table = Table(
            ["directory", "member", "ID", "term", "index", "state"],
            survivors.map {
                let role: String? = $0.isQuarantined ? "quarantined" : $0 === chosen ? "furthest" : nil
                let state: String = [role, $0.loss == nil ? nil : "damaged"].compactMap(\.self).joined(separator: ", ")
                return [$0.directory, Self.label($0.name), $0.memberID, "\($0.term)", "\($0.index)", state]
            })
        let seen: Set<String> = Set(survivors.map(\.memberID))
        let absent: [String] = chosen.others.filter { !seen.contains($0.id) }.map {
            "\(Self.label($0.name)) (\($0.id))"
        }
        var lines: [String] = [table.framed]
        for loss in survivors.compactMap(\.loss) { lines.append("Warning: \(loss).") }
        for torn in survivors where torn.isTorn {
            lines.append(
                "Warning: the log of \(torn.directory) ends inside a record, behind entry \(torn.index). After a crash "
                    + "that loses no acknowledged write; after damage to the disk it may.")
        }
        if !absent.isEmpty {
            lines.append("Not seen: \(absent.joined(separator: ", ")).")
            lines.append("Writes that only these members hold are gone after a recovery, even acknowledged ones.")
            lines.append(
                "If one of them has survived with a higher term, or the same and a higher index, recover there.")
        }
        if Set(survivors.filter { $0.isVoter && $0.loss == nil }.map(\.memberID)).count > chosen.voters / 2 {
            lines.append("These survivors are a quorum: if they can be started, do that instead, and nothing is lost.")
        }
        if let lack { lines.append(lack) }
        lines.append("Plan: make \(chosen.directory) a new cluster of one, with a new ID, and keep its old files.")
        return lines.joined(separator: "\n")
    }

    /// A warning that names the raft entries that the recovered cluster will lack. It is nil if the member chosen for
    /// the recovery has every entry that any member's damaged WAL is known to have held.
    private var lack: String? {
        let losses: [LogLoss] = survivors.compactMap(\.loss).filter { ($0.last ?? $0.first) > chosen.index }
        return losses.max { $0.last ?? 0 < $1.last ?? 0 }.map {
            "The new cluster lacks \($0.entries(from: chosen.index + 1)), even acknowledged writes."
        }
    }

    static let bumpOffer: String = """
        Clients that cache keys, such as Kubernetes, may have seen revisions that are lost. A bump makes them read again,
        and ends the history of the keys. Bump the revision?
        """

    func nextSteps(after outcome: Recovery.Outcome, of recovery: Recovery) -> String {
        let log: String = walDirectory.map { " --wal-dir \(ShellWord.quote($0))" } ?? ""
        let urls: String = ShellWord.quote(recovery.peerURLs.joined(separator: ","))
        var lines: [String] = [
            "\nRecovered revision \(outcome.revision)" + (outcome.newCluster.revision.map { ", bumped to \($0)" } ?? "")
                + ": member \(outcome.newCluster.member) of cluster \(outcome.newCluster.cluster).",
            "The old files are in \(outcome.copies.joined(separator: " and ")); remove them when all is well.",
            "\nStart this member with its usual flags, without --force-new-cluster:",
            "  martlet --name \(ShellWord.quote(recovery.name)) --data-dir \(ShellWord.quote(chosen.directory))\(log) "
                + "--initial-advertise-peer-urls \(urls) ...",
        ]
        if let lack { lines.insert(lack, at: 1) }
        guard !chosen.others.isEmpty else { return lines.joined(separator: "\n") }
        lines.append(
            "\nKeep the old members stopped. Add others one at a time. Start each with an empty data directory")
        lines.append("and the settings that `member add` prints, then promote it:")
        for other in chosen.others {
            lines.append(
                "  martletctl member add \(ShellWord.quote(other.name.isEmpty ? other.id : other.name)) --learner "
                    + "--peer-urls \(ShellWord.quote(other.peerURLs.joined(separator: ",")))")
            lines.append("  martletctl member promote ID --wait")
        }
        return lines.joined(separator: "\n")
    }

    func json(_ outcome: Recovery.Outcome?) -> JSON {
        let rows: [JSON] = survivors.map {
            let loss: [JSON.Member] =
                $0.loss.map { [.init("lostUpTo", .number("\($0.last ?? $0.first)"))] } ?? []
            return .object(
                [
                    .init("directory", .string($0.directory)), .init("name", .string($0.name)),
                    .init("memberID", .string($0.memberID)), .init("term", .number("\($0.term)")),
                    .init("index", .number("\($0.index)")), .init("quarantined", .bool($0.isQuarantined)),
                ] + loss)
        }
        var members: [JSON.Member] = [.init("survivors", .array(rows)), .init("furthest", .string(chosen.directory))]
        if let outcome {
            members += [
                .init("revision", .number("\(outcome.revision)")),
                .init("startRevision", .number("\(outcome.newCluster.revision ?? outcome.revision)")),
                .init("memberID", .string(outcome.newCluster.member)),
                .init("clusterID", .string(outcome.newCluster.cluster)),
                .init("copies", .array(outcome.copies.map(JSON.string))),
            ]
        }
        return .object(members)
    }

    /// Returns a member's name for printing. A member that was added has no name until it has started.
    private static func label(_ name: String) -> String {
        name.isEmpty ? "a member without a name" : ShellWord.quote(name)
    }
}
