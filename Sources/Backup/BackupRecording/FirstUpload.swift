internal import MartletBackupFormat
internal import MartletBackupStores
internal import MartletStreams
internal import Synchronization

/// Whether the store has ever taken a snapshot from this local directory. Until then a refusal is a mistake in the
/// settings, which must end the backup; afterwards it is an outage, which must not. Smaller files do not count: they
/// restore nothing, and a store may take them while it refuses uploads in parts.
///
/// The file `accepted-by` in the local directory has the name of the last store that has taken one.
final class FirstUpload: Sendable {
    private static let fileName: String = "accepted-by"

    private let directory: DirectoryStore
    private let store: [UInt8]
    private let state: Mutex<(hasSucceeded: Bool, isRecorded: Bool, refusal: String?)>

    /// - Parameter hasSentSnapshot: whether some store has taken one. It decides if the file is missing.
    init(from path: String, to store: String, hasSentSnapshot: Bool) {
        directory = DirectoryStore(path)
        self.store = Array(store.utf8)
        let recorded: [UInt8]? = try? BufferedSource(directory.open(Self.fileName)).take(self.store.count + 1)
        let isRecorded: Bool = recorded == self.store
        state = Mutex((isRecorded || recorded == nil && hasSentSnapshot, isRecorded, nil))
    }

    var hasSucceeded: Bool { state.withLock { $0.hasSucceeded } }

    /// Why the store will take none; nil if it has, or still may.
    var refusal: String? { state.withLock { $0.hasSucceeded ? nil : $0.refusal } }

    func succeeded() {
        state.withLock { state in
            state.hasSucceeded = true
            if state.isRecorded { return }
            // After a failure the next upload tries again.
            state.isRecorded = (try? directory.write(BufferedSource(holding: store), size: 0, to: Self.fileName)) != nil
        }
    }

    func failed(_ error: any Error) {
        guard (error as? any StoreFailure)?.isLasting == true else { return }
        state.withLock { $0.refusal = "\(error)" }
    }
}

/// The store has encrypted files, and clear ones must not stand beside them.
struct EncryptionMissing: StoreFailure, CustomStringConvertible {
    let store: String
    let isLasting: Bool = true

    var description: String { "\(store) has encrypted files, and --encrypt-to is not set" }
}
