internal import Base
package import MartletBackupFormat
internal import MartletBackupStores
internal import MartletOperations
internal import MartletPlatformLinux
package import MartletStreams
internal import Platform
internal import Synchronization

/// Where a backup's files are copied to.
package struct BackupDestination: Sendable {
    let store: any FileStore
    /// None for files in clear.
    let recipients: [AgeRecipient]

    package init(_ store: any FileStore, recipients: [AgeRecipient]) {
        (self.store, self.recipients) = (store, recipients)
    }

    /// See `BackupPosition.recipients`.
    var recipientsChecksum: UInt32 {
        let text: String = Set(recipients.map(\.fingerprint)).sorted().joined()
        return text.isEmpty ? 0 : max(1, CRC32C.checksum(Array(text.utf8)))
    }
}

/// Carries out what a `CopyState` decides. Calls block, and several threads may make them.
package final class Copier: Sendable {
    private let directory: String
    private let destination: BackupDestination
    private let receipts: ReceiptFile
    private let guarded: Mutex<CopyState>
    private let sending: Mutex<Set<String>> = Mutex([])
    private let onReach: @Sendable (CopyState.Reach?) -> Void
    private let warn: @Sendable (String) -> Void

    package var state: CopyState { guarded.withLock { $0 } }

    /// - Parameters:
    ///   - state: nil for that of the directory's receipts.
    ///   - onReach: gets the state's reach whenever it may have changed.
    ///   - warn: gets why a file is not sent.
    package init(
        of directory: String, to destination: BackupDestination, state: CopyState? = nil,
        onReach: @escaping @Sendable (CopyState.Reach?) -> Void = { _ in },
        warn: @escaping @Sendable (String) -> Void = { _ in }
    ) throws {
        self.warn = warn
        let file: ReceiptFile = ReceiptFile(in: directory)
        (self.directory, self.destination, self.onReach, receipts) = (directory, destination, onReach, file)
        let isEncrypted: Bool = !destination.recipients.isEmpty
        guarded = Mutex(try state ?? CopyState(of: destination.store, isEncrypted: isEncrypted, receipts: file.read()))
    }

    package func localLines() throws -> [BackupLine] { try BackupLocation(directory: directory).lines() }

    /// - Returns: the objects that have been lost, or have a wrong size.
    package func list() throws -> [String] {
        guarded.withLock { $0.beginListing() }
        let sizes: [String: Int64] = try destination.store.sizes()
        guard !destination.recipients.isEmpty || !sizes.keys.contains(where: { $0.hasSuffix(BackupName.encrypted) })
        else { throw OperationError("\(destination.store.name) has encrypted files, and --encrypt-to is not set") }
        let local: [String: Int64] = try DirectoryStore(directory).sizes()
        return guarded.withLock { state in
            let faulty: [String] = state.listed(sizes, local: local)
            // A full disk must not stop the copy.
            try? receipts.replace(by: state.receipts)
            return faulty
        }
    }

    package func survey(_ local: [BackupLine]) {
        guarded.withLock { state in
            state.survey(newest: local.last?.start)
            onReach(state.reach)
        }
    }

    /// - Parameter queued: files that another thread will send.
    package func sendMissing(_ local: [BackupLine], except queued: Set<String> = []) throws {
        for (path, before) in state.unsent(of: local) where !queued.contains(path) {
            // The queue may be long, and a snapshot does not wait for it.
            for file in before { try send(file) }
            guard guarded.withLock({ state in before.allSatisfy { state.has($0 + state.suffix) } }) else { continue }
            try send(path)
            if BackupName.file(of: path)?.kind == .snapshot { survey(local) }
        }
    }

    package func removeNeedless(before base: Retention.Base?, _ local: [BackupLine]) throws {
        let known: CopyState = state
        // A file may have been written and sent since the directory was listed.
        for object in known.needless(before: base, local: local)
        where try !LinuxDisk().exists("\(directory)/\(object.dropLast(known.suffix.count))") {
            try destination.store.remove(object)
            guarded.withLock { $0.didRemove(object) }
        }
    }

    /// Does nothing for a file that the store has, that another thread is sending, or that has been merged or has
    /// expired meanwhile.
    package func send(_ path: String) throws {
        guard sending.withLock({ $0.insert(path).inserted }) else { return }
        defer { sending.withLock { _ = $0.remove(path) } }
        let object: String = path + guarded.withLock { $0.suffix }
        guard guarded.withLock({ $0.wants(object) }) else { return }
        let file: FileSource
        do {
            // An object that differs from its file may be the sound one of the two.
            if guarded.withLock({ $0.objects?[object] != nil }) { try BackupFile("\(directory)/\(path)").read { _ in } }
            file = try FileSource("\(directory)/\(path)")
        } catch let damage as BackupDamage {
            if damage.isMissing { return }
            guarded.withLock { $0.withhold(object) }
            return warn("\(damage); it does not replace its copy in \(destination.store.name)")
        } catch let error as DiskError where error.reason == .notFound {
            return
        }
        change(object) { $0.willSend(object) }
        var bytes: any ByteSource = file
        if !destination.recipients.isEmpty { bytes = try AgeEncryption(file, for: destination.recipients) }
        let source: SummedSource = SummedSource(bytes)
        try destination.store.write(source, size: file.size, to: object)
        change(object) { $0.didSend(object, size: source.size, checksum: source.checksum.value) }
    }

    /// Whether an object in clear that was sent without a receipt has other bytes than its file.
    private func differsFromFile(_ object: String, checksum: UInt32) throws -> Bool {
        guard guarded.withLock({ $0.suffix.isEmpty && $0.receipts[object]?.sent == nil }),
            let file = try? FileSource("\(directory)/\(object)")
        else { return false }
        let own: SummedSource = SummedSource(file)
        while try !own.next().isEmpty {}
        return own.checksum.value != checksum
    }

    /// Reads a round of objects, and compares them with what was sent.
    /// - Returns: those that differ; nil while the store cannot restore the directory's newest history.
    package func readBack() throws -> [String]? {
        let history: Int64? = try localLines().last?.start
        guard let objects = guarded.withLock({ $0.beginRound(newest: history) }) else { return nil }
        var faulty: [String] = []
        for object in objects {
            var found: (size: Int64, checksum: UInt32)?
            do {
                let source: SummedSource = SummedSource(try destination.store.open(object))
                while try !source.next().isEmpty {}
                let checksum: UInt32 = source.checksum.value
                found = try differsFromFile(object, checksum: checksum) ? nil : (source.size, checksum)
            } catch let damage as BackupDamage where !damage.isDenied {
                // Its removal may be under way.
                guard try LinuxDisk().exists("\(directory)/\(object.dropLast(state.suffix.count))") else { continue }
            }
            change(object) { if !$0.didRead(object, found) { faulty.append(object) } }
        }
        return faulty
    }

    private func change(_ object: String, _ body: (inout CopyState) -> Void) {
        guarded.withLock { state in
            body(&state)
            if let receipt = state.receipts[object] { try? receipts.append(receipt, for: object) }
            onReach(state.reach)
        }
    }
}

/// Counts and checksums the bytes that pass.
private final class SummedSource: ByteSource {
    private(set) var size: Int64 = 0
    private(set) var checksum: CRC32C = CRC32C()
    private let source: any ByteSource

    init(_ source: any ByteSource) { self.source = source }

    func next() throws -> [UInt8] {
        let piece: [UInt8] = try source.next()
        size += Int64(piece.count)
        checksum.update(piece)
        return piece
    }
}
