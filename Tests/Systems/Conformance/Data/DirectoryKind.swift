import Foundation
import TestSupport
import Testing

/// A kind of data directory that etcd and its tools can leave behind, and what etcd and Martlet make of it.
struct DirectoryKind: Sendable, CustomTestStringConvertible {
    enum Answer: Sendable {
        /// Both open it, and serve the same.
        case same
        /// Neither does, and each log has one of these lines.
        case refused([String])
        /// Martlet opens it. etcd may not, for this reason; if it does they serve the same.
        case better(String)
        /// Martlet refuses with these words what etcd opens, because opening it loses data.
        case safer(String)
    }

    typealias Release = DirectoryWorkshop.Release

    var name: String
    /// The releases that the directory is made with.
    var releases: [Release]
    var answer: Answer
    var make: @Sendable (DirectoryWorkshop) async throws -> Void
    var testDescription: String { name }

    init(
        _ name: String, _ releases: [Release] = [.v35], _ answer: Answer = .same,
        make: @escaping @Sendable (DirectoryWorkshop) async throws -> Void
    ) {
        self.name = name
        self.releases = releases
        self.answer = answer
        self.make = make
    }

    static let all = founding + running + clusters + tools + leftovers

    // MARK: Founding

    private static let founding = [
        DirectoryKind("founded, and stopped without a change", Release.allCases) { shop in
            try await shop.start()
            await shop.stop()
        },
        DirectoryKind("killed while founding, with a database") { shop in
            try await shop.start(until: "member/snap/db")
        },
        DirectoryKind("killed while founding, with a log that is being made") { shop in
            try await shop.start(until: "member/wal.tmp")
        },
        DirectoryKind(
            "killed while founding, with a log without entries", Release.allCases,
            .better("etcd then waits for a leader for ever")
        ) { shop in try await shop.start(until: "member/wal") },
        DirectoryKind("two of three founders, without the third") { shop in
            shop.add()
            shop.add()
            for i in 0..<3 { shop.members[i].initialCluster = shop.memberList }
            try await shop.start([0, 1])
            try await shop.write()
            await shop.stop([0, 1])
            shop.members.removeLast()
        },
    ]

    // MARK: One member

    private static let running = [
        DirectoryKind("stopped", Release.allCases) { shop in
            try await shop.start()
            try await shop.write()
            await shop.stop()
        },
        DirectoryKind("killed while it is written to", Release.allCases) { shop in
            try await shop.start()
            try await shop.write()
            try await shop.killWhileWriting()
        },
        DirectoryKind("killed, the log's last record torn", Release.allCases) { shop in
            // So that the database does not have what the log loses.
            try await shop.start([0], ["--backend-batch-interval", "10h", "--backend-batch-limit", "1000000"])
            try await shop.write()
            await shop.kill()
            try shop.tearLog()
        },
        DirectoryKind("with snapshots of its own", Release.allCases) { shop in
            try await shop.start([0], ["--snapshot-count", "20"])
            try await shop.write()
            await shop.stop()
        },
        DirectoryKind("killed between snapshots of its own, the database behind them") { shop in
            try await shop.start([0], ["--snapshot-count", "20", "--backend-batch-interval", "10h"])
            try await shop.write()
            await shop.kill()
        },
        DirectoryKind("upgraded from 3.4") { shop in
            let newer = shop.etcd
            shop.etcd = try shop.have(Release.v34.etcd(for: "upgrade from 3.4"))
            try await shop.start([0], ["--snapshot-count", "20"])
            try await shop.write()
            await shop.stop()
            shop.etcd = newer
            try await shop.start()
            try await shop.put(100)
            await shop.stop()
        },
        DirectoryKind("of 3.4, for 3.5 to open") { shop in
            let newer = shop.etcd
            shop.etcd = try shop.have(Release.v34.etcd(for: "upgrade from 3.4"))
            try await shop.start()
            try await shop.write()
            await shop.kill()
            shop.etcd = newer
        },
        DirectoryKind("with keys of the v2 API", [.v34, .v35], .safer("--v2-deprecation=write-only-drop-data")) {
            try await writeV2Keys($0, ["--snapshot-count", "20"])
        },
        DirectoryKind("with keys of the v2 API in its log", [.v35], .safer("keys of the v2 API")) {
            try await writeV2Keys($0, [])
        },
        DirectoryKind("with keys of the v2 API that may go", [.v35], .better("it refuses the flag beside v2 keys")) {
            try await writeV2Keys($0, ["--snapshot-count", "20"])
            $0.members[0].arguments.append("--v2-deprecation=write-only-drop-data")
        },
        DirectoryKind("forced to be a cluster of its own") { shop in
            try await shop.start()
            try await shop.write()
            try await shop.join()
            await shop.stop()
            shop.members.removeLast()
            try await shop.start([0], ["--force-new-cluster"])
            try await shop.put(10)
            await shop.stop()
        },
        DirectoryKind("to be forced to be a cluster of its own", [.v34, .v35]) { shop in
            try await shop.start()
            try await shop.write()
            try await shop.join()
            await shop.stop()
            shop.members.removeLast()
            shop.members[0].arguments.append("--force-new-cluster")
        },
    ]

    private static func writeV2Keys(_ shop: DirectoryWorkshop, _ arguments: [String]) async throws {
        try await shop.start([0], ["--enable-v2"] + arguments)
        let etcdctl = try shop.have(Programs.etcdctl("3.5", for: "keys of the v2 API"))
        for i in 0..<30 { try await shop.run(etcdctl, shop.endpoint + ["set", "/dir/\(i)", "v2"], api: "2") }
        try await shop.write()
        await shop.stop()
    }

    // MARK: Members that come and go

    /// What the releases say to a removed member; the second line is that of 3.5 alone.
    private static let removal = [
        "permanently removed from the cluster", "data-dir used by this member must be removed",
    ]

    /// Founds a cluster, adds a second member, removes that again, and stops. Returns the removed member's index.
    private static func removeSecondMember(_ shop: DirectoryWorkshop) async throws -> Int {
        try await shop.start()
        let i = try await shop.join()
        try await shop.start([i])
        try await shop.remove(i)
        try await shop.waitForEnd(i)
        await shop.stop()
        return i
    }

    private static let clusters = [
        DirectoryKind("joined as a voter, killed before the first entry", [.v34, .v35]) { shop in
            try await shop.start()
            try await shop.write()
            let i = try await shop.join()
            try await shop.start(i, until: "member/wal")
            await shop.stop()
        },
        DirectoryKind("joined as a learner, killed before the first entry", [.v34, .v35]) { shop in
            try await shop.start()
            try await shop.write()
            let i = try await shop.join(learner: true)
            try await shop.start(i, until: "member/wal")
            await shop.stop()
        },
        DirectoryKind("joined as a learner, brought up by the log") { shop in
            try await shop.start()
            try await shop.write()
            let i = try await shop.join(learner: true)
            try await shop.start([i])
            await shop.stop([0, i])
        },
        DirectoryKind("brought up by a leader's snapshot") { shop in
            try await shop.start([0], ["--snapshot-count", "200"])
            // A leader keeps 5,000 entries for those who are slow.
            try await shop.put(5500)
            try await shop.write()
            let i = try await shop.join()
            try await shop.start([i])
            try await shop.put(100)
            await shop.stop([0, i])
        },
        DirectoryKind("removed", [.v35], .refused(removal)) { shop in
            let i = try await removeSecondMember(shop)
            shop.members = [shop.members[i]]
            // It has heard of its removal by now, but its database may not have.
            try? await shop.start()
            await shop.stop()
        },
        // The list of members in a database of 3.4 is unreliable, so Martlet finds the removal in the log. It then
        // ends only when another voter confirms that.
        DirectoryKind("removed, beside the member that stays", [.v34, .v35], .refused(removal)) { shop in
            _ = try await removeSecondMember(shop)
        },
        DirectoryKind("with another URL for peers") { shop in
            try await shop.start()
            try await shop.write()
            try await shop.moveToAnotherPort()
            await shop.stop()
        },
    ]

    // MARK: Tools

    /// Saves a snapshot of a member with data, and restores it for `count` members.
    private static func restore(
        _ shop: DirectoryWorkshop, with tool: String?, from file: String? = nil, _ arguments: [String] = [],
        count: Int = 1
    ) async throws {
        let tool = try shop.have(tool)
        try await shop.start()
        try await shop.write()
        let saved = "\(shop.directory)/saved"
        if file == nil {
            let etcdctl = try shop.have(Programs.etcdctl("3.5", for: "saved snapshots"))
            try await shop.run(etcdctl, shop.endpoint + ["snapshot", "save", saved])
        }
        await shop.stop()
        if let file { try FileManager.default.copyItem(atPath: shop.path(file), toPath: saved) }
        try FileManager.default.removeItem(atPath: shop.members[0].dataDirectory)
        for _ in 1..<count { shop.add() }
        for i in 0..<count {
            shop.members[i].initialCluster = shop.memberList
            try await shop.run(
                tool,
                [
                    "snapshot", "restore", saved, "--data-dir", shop.members[i].dataDirectory,
                    "--name", shop.members[i].name, "--initial-cluster", shop.memberList,
                    "--initial-advertise-peer-urls", shop.members[i].peerURL,
                ] + arguments)
        }
    }

    private static let tools = [
        DirectoryKind("restored") { shop in
            try await restore(shop, with: Programs.etcdutl(for: "restored snapshots"))
        },
        DirectoryKind("restored for three members, with another token") { shop in
            try await restore(
                shop, with: Programs.etcdutl(for: "restored snapshots"), ["--initial-cluster-token", "other"], count: 3)
        },
        DirectoryKind("restored from the database of a stopped member") { shop in
            try await restore(
                shop, with: Programs.etcdutl(for: "restored snapshots"), from: "member/snap/db", ["--skip-hash-check"])
        },
        DirectoryKind("restored by the tool of 3.4", [.v34, .v35]) { shop in
            try await restore(shop, with: Programs.etcdctl("3.4", for: "restored snapshots"))
        },
        DirectoryKind("restored, and killed at its first start") { shop in
            try await restore(shop, with: Programs.etcdutl(for: "restored snapshots"))
            try await shop.start()
            await shop.kill()
        },
        DirectoryKind("restored at a higher revision, all before it compacted", [.v37]) { shop in
            let folder = URL(fileURLWithPath: shop.etcd.path).deletingLastPathComponent().path
            try await restore(
                shop, with: folder + "/etcdutl", ["--bump-revision", "1000", "--mark-compacted"])
        },
        DirectoryKind("defragmented, while it ran and afterwards") { shop in
            try await shop.start()
            try await shop.write()
            let etcdctl = try shop.have(Programs.etcdctl("3.5", for: "defragmentation"))
            let etcdutl = try shop.have(Programs.etcdutl(for: "defragmentation"))
            try await shop.run(etcdctl, shop.endpoint + ["defrag"])
            await shop.stop()
            try await shop.run(etcdutl, ["defrag", "--data-dir", shop.members[0].dataDirectory])
        },
    ]

    // MARK: Files that are missing or left over

    private static func stopped(
        _ name: String, _ answer: Answer = .same, change: @escaping @Sendable (DirectoryWorkshop) throws -> Void
    ) -> DirectoryKind {
        DirectoryKind(name, [.v35], answer) { shop in
            try await shop.start()
            try await shop.write()
            await shop.stop()
            try change(shop)
        }
    }

    private static let leftovers = [
        DirectoryKind("a folder `member` without anything", [.v34, .v35]) { shop in
            try shop.add("member/x")
            try shop.remove("member/x")
        },
        DirectoryKind("folders without files", [.v34, .v35]) { shop in
            for name in ["member/snap/x", "member/wal/x"] {
                try shop.add(name)
                try shop.remove(name)
            }
        },
        DirectoryKind("what a founding that was killed leaves of the log alone") { shop in
            try shop.add("member/wal.tmp/0000000000000000-0000000000000000.wal", "half")
        },
        DirectoryKind("the files with which a founding that was killed tested its folders") { shop in
            for folder in ["", "member/", "member/snap/", "member/wal.tmp/"] { try shop.add(folder + ".touch") }
        },
        stopped("no folder of the database") { try $0.remove("member/snap") },
        stopped("no database") { try $0.remove("member/snap/db") },
        stopped("a database without bytes") { try $0.add("member/snap/db") },
        stopped("no folder of the log", .safer("there is no log in")) { try $0.remove("member/wal") },
        stopped("a folder of the log without files", .safer("there is no log in")) { shop in
            try shop.remove("member/wal")
            try shop.add("member/wal/x")
            try shop.remove("member/wal/x")
        },
        stopped("a last segment without bytes", .safer("no record in file")) { shop in
            try shop.add("member/wal/0000000000000001-00000000000000ff.wal")
        },
        stopped("leftover files") { shop in
            for name in [
                "member/wal.tmp/0.tmp", "member/wal/0.tmp", "member/wal/1.tmp", "member/snap/tmp12345",
                "member/wal/0000000000000000-0000000000000000.wal.broken", "member/snap/db.tmp.12345",
                "member/snap/0000000000000009-0000000000000999.snap.broken", "member/snap/0000000000000999.snap.db",
                "member/notes", "notes", ".touch", "member/.touch", "member/snap/.touch",
            ] { try shop.add(name, "left over") }
        },
    ]
}
