package import FoundationEssentials
package import MartletClient
package import MartletEtcdProto
internal import SwiftProtobuf

/// Reads the changes of one key that compaction has not removed, including those from before the key was deleted.
package struct KeyHistory: Sendable {
    /// The reason why the history goes back no further.
    package enum End: String, Sendable {
        /// The key has no earlier change.
        case complete
        /// Earlier changes, if there were any, are compacted.
        case compacted
        /// The requested number of changes was reached, and there may be more.
        case limit
    }

    /// The key's changes, the newest first.
    package private(set) var events: [Mvccpb_Event] = []
    package private(set) var end: End = .complete

    package init(of key: Data, limit: Int, at client: EtcdClient) async throws {
        precondition(limit > 0)
        // Range reads follow a key back to its creation. They cost less than a watch, which scans the history of all
        // keys.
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

    /// Adds the key's changes up to revision `last`, which only a watch can find.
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
                // The watch restarts after the compaction revision. The key's value at that revision can still be read,
                // but some of that revision's events are gone.
                first = compacted.revision + 1
                end = .compacted
            } catch let error as ClientError where error.code == .compacted {
                // Another compaction has happened meanwhile. Start over, so that the watch reports its revision.
                first = 1
                oldest = []
            }
        }
    }
}
