internal import MartletBackupFormat
internal import MartletBackupStores
internal import MartletStreams
internal import Synchronization

/// Tracks whether the remote store has ever accepted a snapshot from this local directory. Until it has, a rejected
/// upload means a mistake in the settings, which must stop the backup. Afterwards it means an outage, which must not.
/// Smaller files do not count: they restore nothing, and a store may accept them while it rejects multipart uploads.
///
/// The file `accepted-by` in the local directory has the name of the last store that has accepted a snapshot.
final class FirstUpload: Sendable {
    private static let fileName: String = "accepted-by"

    private let directory: DirectoryStore
    private let store: [UInt8]
    private let state: Mutex<(hasSucceeded: Bool, isRecorded: Bool, refusal: String?)>

    /// Reads the file `accepted-by` in the directory `path`.
    /// - Parameter hasSentSnapshot: whether any store has accepted a snapshot. It is used only if the file is missing.
    init(from path: String, to store: String, hasSentSnapshot: Bool) {
        directory = DirectoryStore(path)
        self.store = Array(store.utf8)
        let recorded: [UInt8]? = try? BufferedSource(directory.open(Self.fileName)).take(self.store.count + 1)
        let isRecorded: Bool = recorded == self.store
        state = Mutex((isRecorded || recorded == nil && hasSentSnapshot, isRecorded, nil))
    }

    var hasSucceeded: Bool { state.withLock { $0.hasSucceeded } }

    /// The reason why the store will never accept a snapshot, or nil if it has accepted one or still may.
    var refusal: String? { state.withLock { $0.hasSucceeded ? nil : $0.refusal } }

    func succeeded() {
        state.withLock { state in
            state.hasSucceeded = true
            if state.isRecorded { return }
            // If writing the file fails, the next successful upload tries again.
            state.isRecorded = (try? directory.write(BufferedSource(holding: store), size: 0, to: Self.fileName)) != nil
        }
    }

    func failed(_ error: any Error) {
        guard (error as? any StoreFailure)?.isPermanent == true else { return }
        state.withLock { $0.refusal = "\(error)" }
    }
}

/// The error for a backup without `--encrypt-to` whose store has encrypted files. Unencrypted files must not be added
/// to them.
struct EncryptionMissing: StoreFailure, CustomStringConvertible {
    let store: String
    let isPermanent: Bool = true

    var description: String { "\(store) has encrypted files, and --encrypt-to is not set" }
}
