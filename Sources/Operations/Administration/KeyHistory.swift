package import FoundationEssentials
package import MartletClient
package import MartletEtcdProto
internal import SwiftProtobuf

/// The changes of one key that no compaction has removed, also across its deletions.
package struct KeyHistory: Sendable {
    package enum End: String, Sendable {
        /// The key has no earlier change.
        case complete
        /// Earlier changes, if there were any, are compacted.
        case compacted
        /// There may be more than were asked for.
        case limit
    }

    /// The newest first.
    package private(set) var events: [Mvccpb_Event] = []
    package private(set) var end: End = .complete

    package init(of key: Data, limit: Int, at client: EtcdClient) async throws {
        precondition(limit > 0)
        // Reads follow a key back to its creation, and cost less than a watch, which scans the history of all keys.
        var response: Etcdserverpb_RangeResponse = try await client.range((key, Data()))
        var revision: Int64 = response.header.revision
        while let version = response.kvs.first {
            events.append(.with { $0.kv = version })
            revision = version.modRevision - 1
            guard events.count < limit, revision > 0 else {
                end = revision > 1 ? .limit : .complete
                return
            }
            do { response = try await client.range((key, Data()), at: revision) } catch let error as ClientError
                where error.code == .compacted
            {
                end = .compacted
                return
            }
        }
        try await addEarlierGenerations(of: key, through: revision, limit: limit, client)
    }

    /// - Parameter last: a revision at which the key does not exist.
    private mutating func addEarlierGenerations(
        of key: Data, through last: Int64, limit: Int, _ client: EtcdClient
    ) async throws {
        let capacity: Int = limit - events.count
        var first: Int64 = 1
        var oldest: [Mvccpb_Event] = []
        while first <= last {
            do {
                if first > 1 {
                    oldest = try await client.range((key, Data()), at: first - 1).kvs.map { kv in .with { $0.kv = kv } }
                }
                let found: [Mvccpb_Event] = try await PastChanges(keys: (key, Data()), revisions: first...last)
                    .reduce(into: oldest, at: client) { found, event in
                        found.append(event)
                        if found.count / 2 > capacity { found.removeFirst(found.count - capacity - 1) }
                    }
                events += found.suffix(capacity).reversed()
                if found.count > capacity { end = .limit }
                return
            } catch let compacted as PastChanges.Compacted {
                // The state at that revision is kept, but not all of its events.
                first = compacted.revision + 1
                end = .compacted
            } catch let error as ClientError where error.code == .compacted {
                // Another compaction; the watch will tell its revision.
                first = 1
                oldest = []
            }
        }
    }
}
