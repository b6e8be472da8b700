import Base
import Checkers
import MartletClient
import TestSupport
import Testing

/// Readers, writers and a watch of one client, while leaders are killed.
@Suite(.needsOwnProcess) struct FailoverTests {
    private static func perform(_ action: KeyOperation.Action, on key: ByteString, _ client: EtcdClient) async throws
        -> (KeyOperation.Answer, Int64)
    {
        func seen(_ entry: KeyValue?) -> SeenValue? {
            entry.map { SeenValue(UInt64("\($0.value)") ?? 0, modRevision: $0.modRevision) }
        }
        switch action {
        case .get:
            let page = try await client.page(.key(key), limit: 1)
            return (.read(seen(page.entries.first)), page.revision)
        case .put(let value):
            let revision = try await client.put(key, "\(value)")
            return (.put, revision)
        case .delete:
            let result = try await client.commit(Transaction().then(.delete(.key(key))))
            return (.deleted(seen(result.entries[0].first)), result.revision)
        case .compareAndSwap(let expected, let new):
            let result = try await client.commit(
                Transaction().when(expected.map { .value(of: key, .equal, "\($0)") } ?? .isMissing(key))
                    .then(.put(key, "\(new)")).otherwise(.get(.key(key))))
            return (result.succeeded ? .swapped : .refused(seen(result.entries[0].first)), result.revision)
        }
    }

    @Test(arguments: Server.allCases) func historyIsLinearizableAndTheWatchWhole(server: Server) async throws {
        try await withCluster(server, size: 3) { members, client in try await check(client, &members, direct: client) }
    }

    @Test func alsoThroughTheProxy() async throws {
        try await withCluster(.martlet, size: 3) { members, direct in
            try await Front.run("grpc-proxy", before: members) { _, client in
                try await check(client, &members, direct: direct)
            }
        }
    }

    private func check(_ client: EtcdClient, _ members: inout [TestServer], direct: EtcdClient) async throws {
        let (history, events, start) = (Locked<[KeyOperation]>([]), Locked<[[WatchEvent]]>([]), ContinuousClock.now)
        @Sendable func now() -> Int64 { Int64((ContinuousClock.now - start) / .nanoseconds(1)) }
        let changes = try await client.watch(.all)
        let watcher = Task { for try await each in changes { events.change { $0.append(each) } } }
        let workers = (0..<4).map { number in
            Task {
                var random = SeededGenerator(seed: UInt64(number))
                for value in (UInt64(number + 1) << 32)... {
                    guard (try? await Task.sleep(for: .milliseconds(5))) != nil else { return }
                    let actions: [KeyOperation.Action] = [
                        .get, .put(value), .put(value), .delete, .compareAndSwap(expected: nil, new: value),
                    ]
                    var operation = KeyOperation(
                        client: number, key: Int.random(in: 0..<4, using: &random),
                        action: actions[Int.random(in: actions.indices, using: &random)], call: now())
                    do {
                        let (answer, revision) = try await Self.perform(
                            operation.action, on: "\(operation.key)", client.withTimeout(.seconds(1)))
                        operation.completion = .init(time: now(), answer: answer, revision: revision)
                    } catch {
                        // The checker is not told of a change that the client calls unapplied, so it notices one.
                        guard (error as? ClientError)?.isOutcomeUnknown == true else { continue }
                    }
                    history.change { $0.append(operation) }
                }
            }
        }
        for _ in 0..<3 {
            var leader: Int?
            try await eventually {
                for (number, each) in direct.eachEndpoint.enumerated() {
                    let status = try await each.client.status()
                    if status.leader == status.id { leader = number }
                }
                return leader != nil
            }
            let (number, before) = (try #require(leader), history.value.count)
            await members[number].crash()
            try await eventually { history.value.count > before + 100 }
            members[number] = try await TestServer.start(members[number].program, members[number].options)
        }
        for worker in workers { worker.cancel() }
        for worker in workers { await worker.value }
        let verdict = LinearizabilityChecker.check(history.value)
        #expect(verdict.isLinearizable, "\(verdict)")
        #expect(RevisionChecker.violation(in: history.value) == nil)

        // Each revision has one change, and each value is put once.
        var (last, tries): (Int64, Int) = (0, 0)
        try await eventually {
            tries += 1
            last = (try? await client.put("last", "\(tries)")) ?? 0
            return last > 0
        }
        try await eventually { events.value.count >= last - 1 }
        watcher.cancel()
        var (revisions, values): ([Int64], [ByteString]) = ([], [])
        for event in events.value.joined() {
            switch event {
            case .put(let entry): (revisions, values) = (revisions + [entry.modRevision], values + [entry.value])
            case .delete(_, let revision): revisions.append(revision)
            }
        }
        #expect(revisions.prefix(Int(last) - 1).elementsEqual(2...last) && Set(values).count == values.count)
    }
}
