import Base
import MartletBackupFormat
import MartletStreams
import Synchronization

/// An object store in memory whose listing may be late, and which may be slow or full, or refuse some objects.
final class MemoryStore: FileStore {
    struct Refusal: Error {}

    enum Trouble {
        case none
        /// It takes so many more writes before the test goes on.
        case slow(writes: Int)
        case full(bytes: Int)
        /// It neither writes nor removes one path in eight.
        case refusing(salt: UInt64)

        var keepsOrder: Bool {
            switch self {
            case .none, .slow: true
            case .full, .refusing: false
            }
        }

        /// A full store becomes one with this quota.
        func limited(to bytes: Int) -> Trouble { if case .full = self { .full(bytes: bytes) } else { self } }
    }

    struct Contents {
        var objects: [String: [UInt8]] = [:]
        /// Stored, and not listed yet.
        var hidden: Set<String> = []
        /// Removed, and still listed with these sizes.
        var ghosts: [String: Int64] = [:]
        var isLate: Bool = false
        var damaged: Set<String> = []
        /// Sound objects that got other bytes.
        var replaced: [String] = []
        var removed: [String] = []
        var trouble: Trouble = .none
        /// No object can be read.
        var isDenying: Bool = false
        /// The histories that began before this time are encrypted for a key that the reader lacks.
        var lockedBefore: Int64 = 0
        /// Reading these fails as the whole store would, which is no damage of the file.
        var failing: Set<String> = []
        var refusals: Int = 0
        var opened: Int = 0

        var bytes: Int { objects.values.reduce(0) { $0 + $1.count } }

        func refuses(_ path: String) -> Bool {
            guard case .refusing(let salt) = trouble else { return false }
            return ChainLink.extend(salt, by: UInt64(CRC32C.checksum(Array(path.utf8)))) % 8 == 0
        }

        /// - Parameter count: the bytes to write; nil for a removal.
        fileprivate mutating func admit(_ path: String, _ count: Int?) throws {
            var isRefused: Bool = refuses(path)
            if let count, case .full(let quota) = trouble { isRefused = bytes + count > quota }
            if count != nil, case .slow(let writes) = trouble {
                (isRefused, trouble) = (writes <= 0, .slow(writes: writes - 1))
            }
            guard isRefused else { return }
            refusals += 1
            throw Refusal()
        }
    }

    let name: String = "memory"
    let contents: Mutex<Contents> = Mutex(Contents())

    func list() -> [String] { sizes().keys.sorted() }

    /// Without the heartbeats.
    var files: [String] { list().filter { Heartbeat(path: $0) == nil } }

    func sizes() -> [String: Int64] {
        contents.withLock { all in
            all.objects.filter { !all.hidden.contains($0.key) }.mapValues { Int64($0.count) }
                .merging(all.ghosts) { stored, _ in stored }
        }
    }

    func open(_ path: String) throws -> any ByteSource {
        try contents.withLock { all in
            all.opened += 1
            if all.failing.contains(path) { throw Refusal() }
            if all.isDenying || BackupName.history(of: path) ?? 0 < all.lockedBefore {
                throw BackupDamage(path: path, reason: "access is denied", isDenied: true)
            }
        }
        guard let bytes = contents.withLock({ $0.objects[path] }) else {
            throw BackupDamage(path: path, reason: "there is no such object", isMissing: true)
        }
        return Pieces(bytes)
    }

    func locked<Value>(before time: Int64, _ body: () throws -> Value) rethrows -> Value {
        let earlier = contents.withLock { exchange(&$0.lockedBefore, with: time) }
        defer { contents.withLock { $0.lockedBefore = earlier } }
        return try body()
    }

    func write(_ source: any ByteSource, size: Int64, to path: String) throws {
        let bytes: [UInt8] = try source.all()
        try contents.withLock { all in
            try all.admit(path, bytes.count)
            if all.isLate, all.objects[path] == nil { all.hidden.insert(path) }
            if all.damaged.remove(path) == nil, all.objects[path] ?? bytes != bytes { all.replaced.append(path) }
            all.objects[path] = bytes
        }
    }

    func remove(_ path: String) throws {
        try contents.withLock { all in
            try all.admit(path, nil)
            guard let bytes = all.objects.removeValue(forKey: path) else { return }
            if all.isLate { all.ghosts[path] = Int64(bytes.count) }
            all.damaged.remove(path)
            all.removed.append(path)
        }
    }

    /// The same objects as a writer of version 2 would have left them: without links.
    /// - Parameter checksums: whether the headers keep those of the last revisions.
    func withoutLinks(checksums: Bool) throws -> MemoryStore {
        let older: MemoryStore = MemoryStore()
        for (path, bytes) in contents.withLock({ $0.objects }).sorted(by: { $0.key < $1.key }) {
            guard var header = try? BackupHeader(decoding: bytes, path: path), header.kind != .mark else { continue }
            let content: ArraySlice<UInt8> = bytes.dropFirst(header.encoded.count)
            (header.chainBefore, header.position.chain) = (nil, 0)
            (header.position.origin, header.position.outageRevision) = (BackupOrigin(), 0)
            if header.kind != .snapshot { header.position.users = UsersVersion() }
            header.position.usersChecksum = UsersChecksum()
            if !checksums { header.position.checksums = [] }
            guard let file = header.name else { continue }
            try older.write(
                Pieces(header.encoded + content), size: 0, to: "\(BackupName.history(header.history))/\(file)")
        }
        return older
    }
}
