import Foundation
import TestSupport

// A row with sick name servers: a cluster has to form, its holders have to keep their leases, and a killed member has
// to return. etcd's figures stand beside Martlet's.
extension Drill {
    /// For a cluster to form. etcd never does behind some name servers, and its side ends at ``etcdLimit``.
    static let formationLimit: Duration = .seconds(90)
    /// etcd's side of a row may outlast Martlet's until then.
    private static let etcdLimit: Duration = .seconds(60)

    /// - Returns: the figures of both sides.
    static func runWithSickNameServers(_ row: DrillRow) async throws -> String {
        let start = ContinuousClock.now
        let reference = Task { () -> String in
            var row = row
            row.isEtcd = true
            do { return try await with(row) { try await $0.withstandNameServers(since: start) } } catch {
                return Task.isCancelled ? "not through in \(seconds(since: start))" : firstLine(of: error)
            }
        }
        let result: Result<String, any Error>
        do { result = .success(try await with(row) { try await $0.withstandNameServers(since: start) }) } catch {
            result = .failure(error)
        }
        let limit = Task {
            try await Task.sleep(until: start + etcdLimit)
            reference.cancel()
        }
        defer { limit.cancel() }
        let etcd = await reference.value
        do { return "\(try result.get()) (etcd: \(etcd))" } catch {
            throw Failed(description: "\(error) (etcd: \(etcd))")
        }
    }

    static func firstLine(of error: any Error) -> String { String("\(error)".prefix { !$0.isNewline }) }

    private static func seconds(since start: ContinuousClock.Instant) -> String {
        "\((ContinuousClock.now - start).components.seconds) s"
    }

    /// Until Martlet's followers have both kinds of stream to and from the leader. A cluster already serves while some
    /// are being dialled, and etcd loses short leases during that time, too.
    private func awaitStreams() async throws {
        let leader = String(cluster.members[row.leader].id, radix: 16)
        for server in servers(row.martlets.filter { $0 != row.leader }) {
            try await cluster.wait("the streams of \(server.options.name)", atMost: Self.formationLimit) {
                let lines = server.log.split(separator: "\n").filter {
                    $0.contains("TCP streaming") && $0.contains(leader)
                }
                return lines.count { $0.contains("established TCP") } - lines.count { $0.contains("lost TCP") } >= 4
            }
        }
    }

    private func withstandNameServers(since start: ContinuousClock.Instant) async throws -> String {
        let formed = Self.seconds(since: start)
        // A transfer can time out while some members still dial each other.
        try await cluster.wait("a transfer of leadership", atMost: Self.formationLimit) {
            (try? await cluster.moveLeadership(to: row.leader)) != nil
        }
        try await faulty.waitUntilWhole()
        try await awaitStreams()
        try await begin()
        return try await DrillHolders.with(cluster, in: faulty.network) { holders in
            try await persist(until: .now + .seconds(row.seconds))
            try holders.verdict.judge(row, outage: row.outage(at:))
            try await heal()
            await cluster.crash(Self.victim)
            let killed = ContinuousClock.now
            try await relaunch(Self.victim)
            try await awaitRecovery()
            let verdict = holders.verdict
            try verdict.judge(row) { $0 == Self.victim ? LeaseVerdict.endless : row.outage(at: $0) }
            return "forms in \(formed), a member returns in \(Self.seconds(since: killed)); \(verdict.figures)"
        }
    }
}
