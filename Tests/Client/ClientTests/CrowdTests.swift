import MartletClient
import TestSupport
import Testing

/// Many waiters and many calls of one client.
@Suite(.needsOwnProcess) struct CrowdTests {
    @Test(arguments: Server.recent + Server.behindNginx)
    func leasesAreRenewedTogetherAndLostAlone(server: Server) async throws {
        try await withCluster(server) { members, client in
            let (leases, end) = (Locked<[LeaseID]>([]), ContinuousClock.now + .seconds(4))
            let holders = (0..<40).map { _ in
                Task {
                    try await client.withLease(timeToLive: .seconds(3)) { lease in
                        leases.change { $0.append(lease.id) }
                        if leases.value.firstIndex(of: lease.id) == 7 { try await awaitCancellation() }
                        try await Task.sleep(until: end)
                    }
                }
            }
            try await eventually { leases.value.count > 7 }
            try await client.revoke(leases.value[7])
            var failures: [ClientError.Code?] = []
            for holder in holders {
                if case .failure(let error) = await holder.result { failures.append((error as? ClientError)?.code) }
            }
            #expect(failures == [.lost])
            // Each lease has had about five renewals.
            #expect((1...60).contains(try await calls("LeaseKeepAlive", at: members[0])))
        }
    }

    /// Such a lease is renewed before its body begins.
    @Test func leasesWhoseGrantsComeLateAreRenewedTogether() async throws {
        try await withCluster(.martlet) { members, client in
            try await freeze(members[0])
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<60 { group.addTask { try await client.withLease(timeToLive: .seconds(6)) { _ in } } }
                try await Task.sleep(for: .seconds(2))
                members[0].resume()
            }
            #expect((1...30).contains(try await calls("LeaseKeepAlive", at: members[0])))
        }
    }

    @Test(arguments: Server.recent + Server.behindNginx)
    func theWaitersOfASemaphoreShareAWatch(server: Server) async throws {
        try await withCluster(server) { members, direct in
            let (client, member, count) = (direct.namespaced("app/"), members[0], 40)
            let state = Locked((isOpen: false, inside: 0, most: 0))
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<count {
                    group.addTask {
                        try await client.withSemaphore("s", permits: 3) { _ in
                            state.change { ($0.inside, $0.most) = ($0.inside + 1, max($0.most, $0.inside + 1)) }
                            try await eventually { state.value.isOpen }
                            state.change { $0.inside -= 1 }
                        }
                    }
                }
                // Each also watches its own key.
                try await eventually { try await watchers(at: member) > count && state.value.inside == 3 }
                state.change { $0.isOpen = true }
            }
            #expect(state.value.most == 3)
            #expect((1...count * 3).contains(try await metric("etcd_debugging_mvcc_events_total", of: member)))
        }
    }

    @Test func aLockAndAReadOutlastAFloodOfCancelledCalls() async throws {
        try await withCluster(.martlet) { _, client in
            try await client.withLock("name", timeToLive: .seconds(3)) { _ in
                try await withThrowingDiscardingTaskGroup { group in
                    for _ in 0..<300 {
                        group.addTask {
                            while !Task.isCancelled {
                                let call = Task { try await client.get("k") }
                                await Task.yield()
                                call.cancel()
                                _ = await call.result
                            }
                        }
                    }
                    defer { group.cancelAll() }
                    try await Task.sleep(for: .seconds(3))
                    _ = try await client.get("k")
                }
            }
        }
    }

    @Test func renewalsNeedNoneOfSwiftsThreads() async throws {
        try await withCluster(.martlet) { _, client in
            try await client.withLock("name", timeToLive: .seconds(2)) { _ in
                let end = ContinuousClock.now + .seconds(2.5)
                await withDiscardingTaskGroup { group in
                    for _ in 0..<200 { group.addTask { while ContinuousClock.now < end {} } }
                }
            }
        }
    }
}
