import Foundation
import TestSupport
import Testing

/// What etcd serves within a memory limit, Martlet serves within the same.
@Suite(.serialized, .timeLimit(.minutes(10)), .needsOwnProcess) struct HeavyLoadTests {
    /// The smallest budget has 64 MiB, of which one client's share is half.
    @Test(arguments: HeavyLoad.all) func isServedBeyondItsShareOfTheBudget(load: HeavyLoad) async throws {
        guard let martlet = Programs.martlet(for: "heavy loads") else { return }
        try await withServer(martlet, arguments: ["--client-memory-bytes=1"] + MemberStopwatch.arguments) {
            try await load.run(on: $0, megabytes: 45)
        }
    }

    @Test(.enabled(if: FaultTests.isSoak, "long form only"), arguments: HeavyLoad.all)
    func isServedInTheSameContainerAsByEtcd(load: HeavyLoad) async throws {
        let purpose = "heavy loads in a container"
        for case let program? in [Skip.partWithout(Programs.etcd37(for: purpose)), Programs.martlet(for: purpose)] {
            let group = try MemoryGroup(bytes: 512 << 20)
            let directory = try PackageFiles.temporaryDirectory("container")
            defer { try? FileManager.default.removeItem(atPath: directory) }
            let server = try await TestServer.start(program, .init(dataDirectory: directory, wrapper: group.wrapper))
            do { try await load.run(on: server, megabytes: 70) } catch { Issue.record("\(program.name): \(error)") }
            await server.crash()
            group.remove()
        }
    }
}

/// A cgroup with a memory limit. It needs root.
private struct MemoryGroup {
    private let path: String

    init(bytes: Int) throws {
        let lines = try String(contentsOfFile: "/proc/self/cgroup", encoding: .utf8).split(separator: "\n")
        let own = lines.map { $0.split(separator: ":", maxSplits: 2) }.first { $0.count == 3 && $0[1] == "memory" }
        // Version 2 gives no controller to the children of a cgroup with processes.
        path = (own.map { "/sys/fs/cgroup/memory\($0[2])" } ?? "/sys/fs/cgroup") + "/martlet-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
        let file = own == nil ? "memory.max" : "memory.limit_in_bytes"
        try Data("\(bytes)".utf8).write(to: URL(fileURLWithPath: "\(path)/\(file)"))
    }

    /// Runs its arguments in the cgroup.
    var wrapper: [String] { ["/bin/sh", "-c", #"echo $$ >"$0/cgroup.procs" && exec "$@""#, path] }

    func remove() { rmdir(path) }
}
