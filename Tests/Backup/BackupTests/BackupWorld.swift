import Base
import Foundation
import MartletBackupFormat
import MartletBackupRecording
import MartletBackupRestoring
import MartletOperations
import Synchronization
import TestSupport

/// A model of one cluster, and hosts that back it up into one store with the real recording, merging, expiry, thinning
/// and copy. Every put and every change of the users has a number of its own, so a list of them tells a state from all
/// others.
final class BackupWorld {
    struct Cluster {
        var id: UInt64 = 1
        /// A bootstrap takes some entries. A restore starts again at 1.
        var raftIndex: UInt64 = 4
        /// From revision 2 on.
        var puts: [Int] = []
        /// The last one holds.
        var users: [Int] = [0]
        /// Without it, the auth revision follows from the number of the last change.
        var authRevision: UInt64?
        /// Differs between members that have hashed a password under etcd 3.4.
        var salt: UInt8 = 0
        var compacted: Int64 = 0

        var usersVersion: UsersVersion { UsersVersion(revision: authRevision ?? UInt64(state.users + 1)) }
        var state: State { State(users: users[users.count - 1], puts: puts) }
        var head: ClusterHead {
            var head = ClusterHead(clusterID: id, revision: Int64(puts.count + 1), raftIndex: raftIndex)
            head.users = usersVersion
            return head
        }
    }

    /// What a backup's process has in its memory.
    struct Memory {
        var recording: Recording?
        var retention: Retention = Retention()
        var merger: ChangeMerger = ChangeMerger()
        var thinning: Thinning = Thinning(keeping: 2, span: BackupWorld.keep / 3)
        var runTime: Int64
        var snapshot: BackupHeader?
    }

    /// A host, or its image.
    final class Host {
        let directory: String
        var isDisconnected = false
        var clockOffset: Int64 = 0
        var memory: Memory?
        var process: (writer: BackupWriter, copier: Copier)?
        /// What it has received, and its copy does not reach yet.
        var uncopied: [Sighting] = []

        var history: String { BackupName.history(memory?.recording?.history ?? 0) }

        init(_ directory: String) { self.directory = directory }
    }

    struct Image {
        let directory: String
        let memory: Memory?
        let copy: CopyState?
        let cluster: Cluster
    }

    struct Sighting {
        let time: Int64
        let history: Int64
        let puts: [Int]
    }

    struct State: Equatable {
        var users: Int
        var puts: [Int]
    }

    static let keep: Int64 = 400_000

    let store: MemoryStore = MemoryStore()
    /// False for a writer of 0.2.0: empty marks, no auth revision in the changes, and no heartbeat.
    var marksHaveState: Bool = true
    /// False while requests for the auth revision time out.
    var answersAboutUsers = true
    /// Each change of users adds 1 to the auth revision, so that a reverted cluster reuses it. Otherwise it jumps.
    var countsAuthRevisions = false
    var thins: Bool = true
    /// False for a writer of 0.4.0, which gives no verdict on earlier histories.
    var judges = true
    /// The writers cannot read the store's files.
    var isEncrypted = false
    /// False keeps the histories of former hosts, as when no backup runs.
    var expiresOthers = true
    /// A review reads many headers, so by default it is left out unless a history may have expired.
    var alwaysReviews = false
    /// By revision, the number of zeros in its value.
    var valueBytes: [Int64: Int] = [:]
    /// The number of snapshots that have been thinned.
    private(set) var thinned: Int = 0
    private(set) var now: Int64 = 1_700_000_000_000
    private(set) var cluster: Cluster = Cluster()
    /// Each state of the cluster, and since when it had that.
    private(set) var timeline: [(time: Int64, cluster: Cluster)] = []
    /// States that a host has received, and called restorable from the store.
    private(set) var copied: [Sighting] = []
    /// Those of the last restore.
    private(set) var warnings: [String] = []
    private var hosts: [Host] = []
    private var serial: Int = 0
    private let root: String

    init() throws {
        // Thousands of files are synced.
        let isInMemory: Bool = FileManager.default.isWritableFile(atPath: "/dev/shm")
        root = isInMemory ? "/dev/shm/martlet-backup-\(UUID())" : try PackageFiles.temporaryDirectory("backup")
        timeline = [(now, cluster)]
    }

    deinit { try? FileManager.default.removeItem(atPath: root) }

    private func number() -> Int {
        serial += 1
        return serial
    }

    func wait(_ milliseconds: Int64) {
        now += milliseconds
        for host in hosts { host.memory?.runTime += milliseconds }
    }

    /// A revert or a restore, which ends the hosts' connections.
    func become(_ next: Cluster) {
        for host in hosts { host.isDisconnected = true }
        advance(to: next)
    }

    private func advance(to next: Cluster) {
        wait(1)
        cluster = next
        timeline.append((now, next))
        wait(1)
    }

    func put() {
        var next: Cluster = cluster
        next.puts.append(number())
        next.raftIndex += 1
        advance(to: next)
    }

    /// A host that reconnects can no longer prove that the cluster continues its history.
    func compact() {
        cluster.compacted = cluster.head.revision
        for host in hosts { host.isDisconnected = true }
    }

    func changeUsers() {
        var next: Cluster = cluster
        next.users.append(number())
        if countsAuthRevisions { next.authRevision = cluster.usersVersion.revision + 1 }
        next.raftIndex += 1
        advance(to: next)
    }

    /// With an empty disk, or as the image has it: a process in that goes on where it was.
    func boot(_ image: Image? = nil) throws -> Host {
        let host: Host = Host("\(root)/\(number())")
        hosts.append(host)
        if let image { try FileManager.default.copyItem(atPath: image.directory, toPath: host.directory) }
        try start(host, memory: image?.memory, copy: image?.copy)
        return host
    }

    func start(_ host: Host, memory: Memory? = nil, copy: CopyState? = nil) throws {
        stop(host)
        let writer: BackupWriter = try BackupWriter(host.directory)
        let copier: Copier = try Copier(of: host.directory, to: BackupDestination(store, recipients: []), state: copy)
        host.process = (writer, copier)
        let end: BackupWriter.End? = try writer.end()
        let runTime: Int64 = try writer.runTime() + 1
        host.memory =
            memory
            ?? Memory(recording: end.map { Recording(continuing: $0) }, runTime: runTime, snapshot: end?.snapshot)
        if copy == nil { _ = try copier.list() }
    }

    /// A heartbeat without an answer of the cluster; a final one as at a clean stop.
    func beat(_ host: Host, isFinal: Bool = false) throws {
        wait(1)
        guard let (writer, copier) = host.process, var beat = writer.heartbeats.last else { return }
        (beat.time, beat.isFinal) = (now + host.clockOffset, isFinal)
        try writer.renew(beat)
        try unlessRefused { try copier.sendHeartbeats(writer.heartbeats) }
    }

    /// Runs `body` on another cluster, whose states the timeline does not get.
    func elsewhere(_ other: inout Cluster, _ body: () throws -> Void) rethrows {
        let own = (cluster, timeline, copied)
        cluster = other
        try body()
        other = cluster
        (cluster, timeline, copied) = own
    }

    /// As a kill.
    func stop(_ host: Host) { (host.process, host.memory, host.isDisconnected) = (nil, nil, true) }

    func image(of host: Host, withMemory: Bool) throws -> Image {
        let directory: String = "\(root)/\(number())"
        try FileManager.default.copyItem(atPath: host.directory, toPath: directory)
        return Image(
            directory: directory, memory: withMemory ? host.memory : nil,
            copy: withMemory ? host.process?.copier.state : nil, cluster: cluster)
    }

    /// Connects, and receives all that is new. It takes a snapshot if it needs one.
    /// - Parameters:
    ///   - usersOnly: whether a change of the users gets only its mark.
    ///   - receivedAt: when the snapshot for such a mark has arrived, if that was before the changes.
    ///   - sending: whether the new files of the chain reach the store at once.
    ///   - hasSpace: false if all snapshots fail.
    func record(
        _ host: Host, snapshot isDue: Bool = false, usersOnly: Bool = false, receivedAt: Int64? = nil,
        sending: Bool = true, hasSpace: Bool = true
    ) throws {
        wait(1)
        guard var memory = host.memory, let (writer, copier) = host.process else { return }
        let reading: BackupClock.Reading = BackupClock.Reading(time: now + host.clockOffset, runTime: memory.runTime)
        var found: [RevisionChanges]? = memory.recording.flatMap {
            try? changes(continuing: $0.durable, isConnected: !host.isDisconnected)
        }
        if found == nil {
            let after: Int64 = max(1, cluster.head.revision - 3, cluster.compacted)
            let history: Int64 = try writer.nextHistory(at: now + host.clockOffset)
            memory.recording = Recording(history: history, of: cluster.head, after: after, recipients: 0)
            if !marksHaveState { memory.recording?.record(BackupOrigin(), isLineageChecked: false) }
            (memory.snapshot, host.uncopied) = (nil, [])
            found = stride(from: after + 1, through: cluster.head.revision, by: 1).map { changes(at: $0) }
        }
        guard var recording = memory.recording else { return }
        if let last = writer.heartbeats.last, host.isDisconnected {
            recording.rewind(for: cluster.head, confirmed: last.confirmed)
        }
        host.isDisconnected = false
        recording.observe(raftIndex: cluster.raftIndex)
        let time: Int64 = recording.stamp(reading).time
        for revision in found ?? [] { recording.append(revision, at: time) }
        let users = cluster.usersVersion
        if !answersAboutUsers {
            recording.missUsers(isClusterUp: false, at: time)
        } else if marksHaveState {
            recording.observe(users, at: time)
        }
        recording.seal()
        var content: [UInt8] = Array("\(([cluster.state.users] + cluster.puts).map { "\($0) " }.joined())#".utf8)
        content += UInt64(CRC32C.checksum(content)).bigEndianBytes
        var link: ChainLink?
        if hasSpace, isDue || recording.doubtsUsers || memory.snapshot?.position.users != users {
            let row: MarkedState.Row = MarkedState.Row(
                bucket: Array("auth".utf8), key: Array("authRevision".utf8), value: users.revision.bigEndianBytes)
            let user = MarkedState.Row(
                bucket: Array("authUsers".utf8), key: [1],
                value: UInt64(cluster.state.users).bigEndianBytes + [cluster.salt])
            let state: MarkedState = MarkedState(
                revision: cluster.head.revision, time: receivedAt ?? time, steps: recording.steps, rows: [row, user])
            if marksHaveState, judges, !recording.durable.isLineageChecked {
                var position = recording.durable
                (position.users, position.usersChecksum) = (users, state.usersChecksum)
                recording.record(try verdict(at: position, of: copier), isLineageChecked: true)
            }
            link = recording.mark((content, time), with: marksHaveState ? state : nil, at: time)
        }
        while try recording.writeNext(with: writer) != nil {}
        if sending { try unlessRefused { while try copier.sendContinuation(writer.recentLines()) {} } }
        if usersOnly, !isDue, link != nil, memory.snapshot != nil {
            memory.snapshot?.position.users = users
        } else if let link {
            var header: BackupHeader = BackupHeader(
                .snapshot, history: recording.history, from: recording.durable.revision, to: recording.durable,
                contentBytes: Int64(content.count))
            (header.position.users, header.chainBefore, header.position.checksums) = (users, link.before, [])
            try writer.write(.snapshot, header) { try $0(content) }
            memory.snapshot = header
        }
        if link != nil || found?.isEmpty == false {
            host.uncopied.append(Sighting(time: now, history: recording.history, puts: cluster.puts))
        }
        if marksHaveState, recording.hasFiles {
            var beat = Heartbeat(history: recording.history, at: recording.durable, time: time)
            (beat.confirmed, beat.witnessed) = (time, copier.state.foreign.last?.start ?? 0)
            try writer.renew(beat)
            if sending { try unlessRefused { try copier.sendHeartbeats(writer.heartbeats) } }
        }
        memory.recording = recording
        host.memory = memory
    }

    /// As `BackupRestore.isContradicted`, for a cluster that never overwrites a key.
    private func verdict(at position: BackupPosition, of copier: Copier) throws -> BackupOrigin {
        var position = position
        try store.locked(before: isEncrypted ? .max : 0) {
            try position.checkLineage(after: copier.localTimelines(), copier.state.foreign) { end, fork in
                if fork == nil, let last = end.position, last.revision > cluster.compacted,
                    last.revision <= cluster.head.revision, let known = last.checksums.last,
                    known != changes(at: last.revision).checksum
                {
                    return true
                }
                let source = end.line.location.store
                let theirs = try? restore(.newest, named: end.line.name, from: source, acceptingOlderUsers: true).puts
                return zip(theirs ?? [], cluster.puts).prefix(Int(max(0, (fork ?? .max) - 1))).contains { $0 != $1 }
            }
        }
        return position.origin
    }

    /// What the host makes of the other timelines in its last listing.
    func review(by host: Host, keep: Int64? = nil) throws -> StoreReview? {
        try store.locked(before: isEncrypted ? .max : 0) {
            try (host.process?.copier).map {
                try StoreReview(of: $0.localTimelines(), among: $0.state.foreign, keep: keep)
            }
        }
    }

    private func changes(at revision: Int64) -> RevisionChanges {
        var changes: RevisionChanges = RevisionChanges(revision)
        let value: [UInt8] = Array(repeating: 0, count: valueBytes[revision] ?? 0)
        changes.put(Array("\(cluster.puts[Int(revision) - 2])".utf8), value, created: revision, version: 1, lease: 0)
        return changes
    }

    /// A host that is still connected needs no proof. Where it has checksums it makes one, which sees `elsewhere`.
    private func changes(continuing end: BackupPosition, isConnected: Bool) throws -> [RevisionChanges] {
        var stream = ChangeStream(after: end.revision)
        if !isConnected || !end.checksums.isEmpty || cluster.compacted == 0 {
            stream = try ChangeStream(continuing: end, in: cluster.head, compacted: isConnected ? 0 : cluster.compacted)
        }
        var found: [RevisionChanges] = []
        while stream.next <= cluster.head.revision { try stream.take(changes(at: stream.next)) { found.append($0) } }
        return found
    }

    /// Expires and merges the host's files, and compares them with the store's.
    /// - Returns: what it calls restorable then.
    @discardableResult func keepHouse(_ host: Host, listing: Bool = true) throws -> CopyState.RestorableState? {
        guard var memory = host.memory, let (writer, copier) = host.process else { return nil }
        // As in a running backup, most rounds look only at the recent files.
        if listing {
            _ = try memory.retention.removeExpired(
                in: writer, time: now + host.clockOffset - Self.keep, runTime: memory.runTime - Self.keep)
            if thins { thinned += try memory.thinning.thin(writer.location.timelines(), in: writer).removed }
        }
        _ = try memory.merger.merge(listing ? nil : writer.recentLines(), in: writer, runTime: memory.runTime)
        host.memory = memory
        if listing { _ = try copier.list() }
        let (recent, local): ([Timeline], [Timeline]) = (try writer.recentLines(), try copier.localTimelines())
        if listing, marksHaveState, let own = local.last,
            copier.state.foreign.contains(where: {
                alwaysReviews || $0.start == own.start || $0.lastContact < own.lastContact - Self.keep
            })
        {
            copier.updateRestorableState(local)
            let found = try review(
                by: host, keep: expiresOthers && copier.state.reach?.history == own.start ? Self.keep : nil)
            if let fork = found?.predecessor { host.memory?.recording?.record(predecessor: fork) }
            if let found { host.memory?.recording?.record(conflicts: found.conflictingContacts) }
            try unlessRefused { try copier.remove(found?.expired ?? []) }
        }
        try unlessRefused { while try copier.sendContinuation(recent) {} }
        try unlessRefused { try copier.sendSnapshot(recent) }
        try unlessRefused { try copier.sendBacklog(listing ? local : recent) }
        try unlessRefused {
            try listing ? copier.removeNeedless(before: memory.retention.base, local) : copier.removeParts(recent)
        }
        copier.updateRestorableState(local)
        try unlessRefused { try copier.sendHeartbeats(writer.heartbeats) }
        guard listing, let reach = copier.state.reach, reach.history == memory.recording?.history else { return nil }
        // After a revert the store may hold the revision from before, and refuse every file that would show the revert.
        // It may also take a later snapshot, and refuse the changes before that.
        let files = store.list().compactMap { BackupName.parse(path: $0) }
        func isCopied(_ seen: Sighting) -> Bool {
            let revision = Int64(seen.puts.count + 1)
            return revision <= reach.revision && files.contains { seen.time <= $1.time }
                && files.contains { $0 == seen.history && ($1.revision == revision || $1.holds(revision)) }
        }
        copied += host.uncopied.filter(isCopied)
        host.uncopied.removeAll(where: isCopied)
        return reach
    }

    func merge(_ host: Host) throws {
        guard let runTime = host.memory?.runTime, let writer = host.process?.writer else { return }
        _ = try host.memory?.merger.merge(writer.recentLines(), in: writer, runTime: runTime)
    }

    private func unlessRefused(_ work: () throws -> Void) throws {
        do { try work() } catch is MemoryStore.Refusal {}
    }

    /// Puts, each of which the host records and copies.
    /// - Parameter each: the milliseconds before each.
    func write(_ count: Int, with host: Host, each: Int64 = 1000) throws {
        for _ in 0..<count {
            wait(each)
            put()
            try record(host)
            try keepHouse(host)
        }
    }

    /// - Throws: its refusal.
    func restore(
        _ target: RestoreChoice.Target, named name: String? = nil, from other: (any FileStore)? = nil,
        acceptingOlderUsers: Bool = false, now: Int64? = nil
    ) throws
        -> State
    {
        let location: BackupLocation = BackupLocation(other ?? store)
        func warn(_ text: String) { warnings.append(text) }
        warnings = []
        let choice: RestoreChoice = try RestoreChoice.make(target, named: name, at: location, now: now, warn).choice
        var numbers: [Int] = []
        func load(_ file: BackupFile) throws {
            var content: [UInt8] = []
            try file.read { content += $0 }
            numbers = String(decoding: content.dropLast(9), as: UTF8.self).split(separator: " ").compactMap { Int($0) }
        }
        let point = try choice.restore(acceptingOlderUsers: acceptingOlderUsers, warn, load: load) { point in
            try choice.advance(&point) { change, section in
                numbers.append(Int(String(decoding: section.bytes[change.key], as: UTF8.self)) ?? -1)
            }
        }
        let marked = (point.users ?? point.marked).map { Int(UInt64(bigEndianBytes: $0.rows[1].value.prefix(8))) }
        return State(users: marked ?? numbers[0], puts: Array(numbers.dropFirst()))
    }

    /// Whether the cluster had these keys with these users at some time between two others.
    func had(_ state: State, from first: Int64 = 0, to last: Int64 = .max) -> Bool {
        guard timeline.contains(where: { $0.cluster.state == state }) else { return false }
        return timeline.indices.contains { index in
            let (since, cluster): (Int64, Cluster) = timeline[index]
            return cluster.puts == state.puts && since <= last
                && (index + 1 == timeline.count || timeline[index + 1].time >= first)
        }
    }
}
