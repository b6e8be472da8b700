internal import ArgumentParser
internal import Base
internal import FoundationEssentials
internal import MartletAdministration
internal import MartletBackupFormat
internal import MartletBackupRestoring
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import MartletOperations
internal import MartletTenancy
internal import SwiftProtobuf

struct BackupGet: ClientCommand {
    static let configuration: CommandConfiguration = .init(
        "backup get LOCATION KEY [END]", "Prints keys as a backup has them, or puts them back into the cluster.",
        """
        Without --revision and --time it reads the newest state. It needs room for the database in TMPDIR. With \
        --put-back it shows its plan, and asks; keys that the backup lacks are named, and stay. With --exact they \
        are deleted. After an interruption, run it again.

          martletctl backup get backups /app/ --prefix --time 2026-03-01T14:29:59Z --put-back
        """)

    @OptionGroup(visibility: .hidden) var globals: Globals
    @Argument(help: .private) var operands: [Bytes] = []
    @OptionGroup var target: BackupTargetOptions
    @OptionGroup var keys: IdentityOptions
    @Flag(help: "The keys that begin so.") var prefix: Bool = false
    @Flag(help: "The keys from this one on.") var fromKey: Bool = false
    @Flag(help: "Prints no values.") var keysOnly: Bool = false
    @Flag(help: "Prints no keys.") var printValueOnly: Bool = false
    @Flag(help: "Gives the cluster's keys these values and leases.") var putBack: Bool = false
    @Flag(help: "With --prefix and --put-back, also deletes the keys that came later.") var exact: Bool = false
    @Flag(help: "With --put-back, confirms a backup of another cluster ID, as from before a restore.")
    var otherCluster: Bool = false
    @OptionGroup var options: PutBackOptions

    func run(_ session: Session) async throws {
        try operands.require(2...3, "backup get takes a directory or URL, a key, and perhaps the end of a range")
        let (key, end): (Data, Data) = try bounds(operands.dropFirst(), prefix: prefix, fromKey: fromKey)
        guard !key.isEmpty else { throw CommandFailure(.arguments, "the key is empty; with --prefix that is all keys") }
        guard putBack ? !keysOnly && !printValueOnly : !exact && !otherCluster && !options.isAnySet else {
            throw CommandFailure(.arguments, "some of these flags are for printing, and some for --put-back")
        }
        guard prefix || !exact else { throw CommandFailure(.arguments, "--exact needs --prefix") }
        if putBack { try session.requireFormat(.simple, .json) }
        if exact { try await session.requireAtMostOneTenant(under: operands[1].bytes) }
        let location: BackupLocation = try keys.location(String(decoding: operands[0].bytes, as: UTF8.self))
        var ranges: [(key: [UInt8], end: [UInt8])] = [(Array(key), Array(end))]
        let comparesTenants: Bool = putBack && !options.otherTenant
        if comparesTenants { ranges.append((Tenant.definitionsPrefix, Tenant.definitionsEnd)) }
        // Turn signals into a cancellation, so that the temporary database is removed from TMPDIR.
        let (point, found): (BackupRestore.Point, [[Mvccpb_KeyValue]]) = try await untilSignal { [ranges] in
            var source: BackupRestore = try target.source(at: location)
            source.acceptsOlderUsers = true
            source.interrupt = { if Task.isCancelled { throw CommandFailure(.interrupted, "interrupted") } }
            return try target.run("reading") {
                try source.entries(in: ranges, warn: { Terminal.note("warning: \($0)") }, progress: $0)
            }
        }
        restoreSignals()
        let entries: [Mvccpb_KeyValue] = found[0]
        let state: String = "revision \(point.revision) of \(RFC3339.text(milliseconds: point.time))"
        guard putBack else {
            Terminal.note("The backup's \(state) has \(counted(entries.count, "such key")).")
            var range: Etcdserverpb_RangeResponse = Etcdserverpb_RangeResponse()
            range.header.revision = point.revision
            range.count = Int64(entries.count)
            range.kvs = entries
            if keysOnly { for index in entries.indices { range.kvs[index].value = Data() } }
            return try session.printer.show(range, withKeys: !printValueOnly)
        }
        if !otherCluster { try await requireCluster(point.clusterID, readingAt: key, session) }
        guard exact || !entries.isEmpty else { throw CommandFailure(.failed, "the backup's \(state) has no such key") }
        let plan: Undo = try await Undo(
            restoring: entries, of: (key, end), isExact: exact, dropsLeases: options.withoutLease,
            changesTenants: options.tenantDefinitions,
            formerOwners: comparesTenants ? KeyOwners(definitions: found[1], at: point.revision) : nil,
            at: session.client)
        try await options.carryOut(
            plan, of: point.revision, title: "The backup's \(state) has \(counted(entries.count, "such key")).",
            question: "Put them back?", whenFull: "free space", session)
    }

    /// Throws unless the cluster has the ID that the backup has recorded.
    /// - Parameters:
    ///   - recorded: the ID, or 0 if the backup has none.
    ///   - key: a key that the user may read.
    private func requireCluster(_ recorded: UInt64, readingAt key: Data, _ session: Session) async throws {
        let present: UInt64 = try await session.client.range((key, Data())) { $0.countOnly = true }.header.clusterID
        guard recorded != present else { return }
        let origin: String = recorded == 0 ? "an unknown cluster" : "the cluster \(String(recorded, radix: 16))"
        throw CommandFailure(
            .failed,
            "the backup is of \(origin), but this is the cluster \(String(present, radix: 16)); if that is intended, "
                + "as after a restore, which gives a cluster a new ID, add --other-cluster")
    }
}
