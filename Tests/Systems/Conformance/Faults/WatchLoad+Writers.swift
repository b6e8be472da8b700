import Base
import Checkers
import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import Synchronization
import TestSupport

// Those who change the keys.
extension WatchLoad {
    /// What a writer does next, and what will have changed if it is never answered.
    private struct Write {
        var operations: [Etcdserverpb_RequestOp]
        var changes: [ObservedChange]
    }

    func write(_ writer: Int) async {
        var random = SeededGenerator(seed: seed &* 1_000 &+ UInt64(writer))
        var server = writer % servers.count
        var open: UnaryClient?
        while !state.withLock({ $0.hasEndedWriting }) {
            if open == nil { open = try? await UnaryClient.connect(to: servers[server]) }
            var isAnswered = false
            if let open {
                isAnswered = await random.chance(1, in: 300) ? compact(open) : write(draw(&random), open) != nil
            }
            if !isAnswered {
                await open?.close()
                open = nil
                server = (server + 1) % servers.count
            }
            try? await Task.sleep(for: isAnswered ? settings.writerPause : .milliseconds(20))
        }
        await open?.close()
        state.withLock { $0.endedWriters += 1 }
    }

    private func draw(_ random: inout SeededGenerator) -> Write {
        let first = random.next(below: Self.keys.count)
        let value = state.withLock { state in
            state.lastValue += 1
            return "\(state.lastValue)"
        }
        let count = [1, 1, 1, 2, 5][random.next(below: 5)]
        let keys = Self.keys[first..<min(first + count, Self.keys.count)]
        if random.chance(1, in: 4) {
            return Write(operations: keys.map(Self.delete), changes: keys.map { ObservedChange($0, nil) })
        }
        // Now and then with a deletion behind the puts.
        let deleted = random.chance(1, in: 4) ? Self.keys.first { !keys.contains($0) } : nil
        return Write(
            operations: keys.map { Self.put($0, value) } + (deleted.map { [Self.delete($0)] } ?? []),
            changes: keys.map { ObservedChange($0, value) } + (deleted.map { [ObservedChange($0, nil)] } ?? []))
    }

    static func put(_ key: String, _ value: String) -> Etcdserverpb_RequestOp {
        .with {
            $0.requestPut.key = Data(key.utf8)
            $0.requestPut.value = Data(value.utf8)
        }
    }

    static func delete(_ key: String) -> Etcdserverpb_RequestOp { .with { $0.requestDeleteRange.key = Data(key.utf8) } }

    /// - Returns: the revision of the response; nil without one.
    private func write(_ write: Write, _ connection: UnaryClient, timeout: TimeAmount = .milliseconds(600)) async
        -> Int64?
    {
        let request = Etcdserverpb_TxnRequest.with { $0.success = write.operations }
        guard let bytes = try? request.serializedBytes() as [UInt8],
            case .message(let answer)? = try? await connection.call(
                "/etcdserverpb.KV/Txn", bytes, timeout: timeout),
            let response = try? Etcdserverpb_TxnResponse(serializedBytes: answer)
        else {
            state.withLock { state in
                state.checker.mayHaveWritten(write.changes)
                state.counts.doubtful += 1
            }
            return nil
        }
        // A deletion of what is not there is no change.
        let changes = zip(write.changes, response.responses).filter { change, answer in
            change.value != nil || answer.responseDeleteRange.deleted > 0
        }
        state.withLock { state in
            state.checker.write(changes.map(\.0), at: response.header.revision)
            state.revision = max(state.revision, response.header.revision)
        }
        return response.header.revision
    }

    private func compact(_ connection: UnaryClient) async -> Bool {
        let revision = state.withLock { state -> Int64? in
            let revision = state.revision - settings.history
            guard revision > state.compacted else { return nil }
            state.compacted = revision
            state.checker.compact(revision)
            state.counts.compactions += 1
            return revision
        }
        guard let revision else { return true }
        let request = Etcdserverpb_CompactionRequest.with { $0.revision = revision }
        guard let bytes = try? request.serializedBytes() as [UInt8],
            case .message? = try? await connection.call("/etcdserverpb.KV/Compact", bytes, timeout: .seconds(1))
        else { return false }
        return true
    }

    /// Puts all keys, and deletes them; again if an election or a delayed write comes between.
    /// - Returns: the revisions of both.
    func writeLast() async throws -> (put: Int64, deleted: Int64) {
        let connection = try await UnaryClient.connect(to: servers[0])
        var revisions: [Int64] = []
        var attempt = 0
        let isWritten = await becomesTrue {
            revisions = []
            attempt += 1
            for value in ["last \(attempt)", nil] {
                let operations = Self.keys.map { key in value.map { Self.put(key, $0) } ?? Self.delete(key) }
                let all = Write(operations: operations, changes: Self.keys.map { ObservedChange($0, value) })
                guard let revision = await write(all, connection, timeout: TimeAmount(patience)) else { return false }
                revisions.append(revision)
            }
            return revisions[1] == revisions[0] + 1
        }
        await connection.close()
        guard isWritten else { throw HistoryLoad.NoAnswer(description: "no answer to the last writes") }
        return (revisions[0], revisions[1])
    }
}
