internal import Base
internal import MartletBackend
internal import MartletMVCC
internal import Synchronization

/// Keeps the key index that was built while a leader's snapshot was verified, so that installing the snapshot can reuse
/// it.
public final class ReceivedIndex: Sendable {
    /// Identifies a received database file. The applied index is not enough, because two leaders' snapshots at the same
    /// index may differ in compacted rows.
    struct Origin: Equatable {
        let applied: UInt64
        let version: [UInt64]

        init(_ file: BackendFile) throws(BackendError) {
            applied = try file.schema().consistentIndex
            version = try file.signature()
        }
    }

    private let kept: Mutex<(origin: Origin, rows: RestoredRows)?> = Mutex(nil)

    public init() {}

    package var isEmpty: Bool { kept.withLock { $0 == nil } }

    func keep(_ rows: RestoredRows?, of origin: Origin) { kept.withLock { $0 = rows.map { (origin, $0) } } }

    func take() -> (origin: Origin, rows: RestoredRows)? { kept.withLock { $0.take() } }

    /// Frees the kept key index once `file`, the member's own backend, has caught up with the snapshot that the index
    /// was built for. This happens if raft has ignored that snapshot.
    func release(behind file: BackendFile) {
        guard !isEmpty, let applied = try? file.schema().consistentIndex else { return }
        kept.withLock { if let origin = $0?.origin, origin.applied <= applied { $0 = nil } }
    }
}
