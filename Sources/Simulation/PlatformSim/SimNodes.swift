internal import Base
internal import MartletPlatformLinux
internal import Platform

/// A change of a file that no sync has covered yet.
struct FileChange: Sendable {
    enum Kind: Sendable {
        case write(offset: Int, [UInt8])
        case resize(Int)
    }

    /// The sequence number that orders this change among all changes of the disk.
    var sequence: Int
    var kind: Kind
}

/// A file: the content that programs see, the durable content, and the changes between them, oldest first.
///
/// Invariant: applying all of `pending` to `clean`, or to `durable` if `clean` is nil, gives `current`.
struct FileNode: Sendable {
    private(set) var current = SparseBytes()
    private(set) var durable = SparseBytes()
    private(set) var pending: [FileChange] = []
    /// The content that the page cache considers written after a failed sync, although the disk does not have all of
    /// it; nil if no sync has failed.
    private var clean: SparseBytes?
    private var mappings: [WeakMapping] = []
    /// The numbers of the open file descriptions.
    var descriptions: Set<Int> = []
    var locks: [Lock] = []

    struct Lock: Sendable {
        var kind: LockKind
        var description: Int
        var isShared: Bool
    }

    private struct WeakMapping: Sendable {
        weak var memory: ReservedMemory?
        /// The open file description that created the mapping; nil once its process has ended.
        var description: Int?
    }

    /// The open file descriptions that a live mapping keeps open.
    var mappedDescriptions: [Int] { mappings.compactMap { $0.memory == nil ? nil : $0.description } }
    var isOpen: Bool { !descriptions.isEmpty || !mappedDescriptions.isEmpty }

    mutating func endProcess() {
        descriptions = []
        locks = []
        for index in mappings.indices { mappings[index].description = nil }
    }

    init() {}

    /// A file without unsynced changes.
    init(durable bytes: SparseBytes) {
        current = bytes
        durable = bytes
    }

    mutating func write(_ bytes: [UInt8], at offset: Int, sequence: Int) {
        guard !bytes.isEmpty else { return }
        current.write(bytes[...], at: offset)
        pending.append(FileChange(sequence: sequence, kind: .write(offset: offset, bytes)))
        mappings.removeAll { $0.memory == nil }
        for mapping in mappings {
            guard let memory = mapping.memory, offset < memory.capacity else { continue }
            let piece = Array(bytes.prefix(memory.capacity - offset))
            memory.write(piece.span.bytes, at: offset)
        }
    }

    mutating func resize(to length: Int, sequence: Int) {
        guard length != current.size else { return }
        for mapping in mappings {
            guard let memory = mapping.memory, length < memory.capacity else { continue }
            memory.clear(length..<max(length, min(memory.capacity, current.size)))
        }
        current.resize(to: length)
        pending.append(FileChange(sequence: sequence, kind: .resize(length)))
    }

    mutating func sync() {
        guard !pending.isEmpty else { return }
        if clean != nil {
            writeBack()
            clean = current
        } else {
            durable = current
        }
        pending = []
    }

    /// Copies the pending changes to the durable content, in whole sectors. Changes that a failed sync dropped are not
    /// pending, and so are not copied.
    private mutating func writeBack() {
        for change in pending {
            switch change.kind {
            case .resize(let length): durable.resize(to: length)
            case .write(let offset, let data):
                for sector in (offset / sectorSize)...((offset + data.count - 1) / sectorSize) {
                    let content = current.read(at: sector * sectorSize, count: sectorSize)
                    durable.write(content[...], at: sector * sectorSize)
                }
            }
        }
        durable.resize(to: current.size)
    }

    /// Simulates a failed sync: memory keeps the data, but no later sync writes them to the disk. The file's size is
    /// metadata, and a later sync still writes it.
    mutating func loseWrites() {
        guard let last = pending.last else { return }
        clean = current
        pending = current.size == durable.size ? [] : [FileChange(sequence: last.sequence, kind: .resize(current.size))]
    }

    /// Reverts the writes since the last sync, as if they had never reached the file server and the cache had dropped
    /// them.
    mutating func undoWrites(sequence: Int) {
        for case .write(let offset, let bytes) in pending.map(\.kind) {
            let shown: [UInt8] = current.read(at: offset, count: bytes.count)
            var former: [UInt8] = (clean ?? durable).read(at: offset, count: shown.count)
            former += repeatElement(0, count: shown.count - former.count)
            if former != shown { write(former, at: offset, sequence: sequence) }
        }
    }

    mutating func map(_ memory: ReservedMemory, by description: Int) {
        current.forEachPage { offset, page in
            guard offset < memory.capacity else { return }
            let piece = Array(page.prefix(memory.capacity - offset))
            memory.write(piece.span.bytes, at: offset)
        }
        mappings.append(WeakMapping(memory: memory, description: description))
    }

    /// Flips a bit in all versions of the content, as a failing disk does.
    mutating func flip(bit: Int, at offset: Int) {
        func flipped(_ bytes: SparseBytes) -> SparseBytes {
            guard offset < bytes.size else { return bytes }
            var bytes = bytes
            bytes.write([bytes.read(at: offset, count: 1)[0] ^ UInt8(1 << bit)], at: offset)
            return bytes
        }
        current = flipped(current)
        durable = flipped(durable)
        clean = clean.map(flipped)
        for case let memory? in mappings.map(\.memory) where offset < memory.capacity {
            memory.write(current.read(at: offset, count: 1).span.bytes, at: offset)
        }
    }

    /// Returns the file's content after a crash. A sector that was written back for one change also contains all
    /// earlier writes to that sector, because it is written from memory as a whole.
    func image(_ filter: inout CrashFilter) -> SparseBytes {
        var bytes = durable
        var memory = clean ?? durable
        // A file's size survives a crash separately from its data. Data beyond the size become visible if a later size
        // change survives.
        var size = durable.size
        for change in pending {
            switch change.kind {
            case .resize(let length):
                memory.resize(to: length)
                guard filter.keeps(change.sequence) else { continue }
                if length < bytes.size { bytes.resize(to: length) }
                size = length
            case .write(let offset, let data):
                memory.write(data[...], at: offset)
                let end = offset + data.count
                if end > size, filter.keeps(change.sequence) { size = end }
                for sector in (offset / sectorSize)...((end - 1) / sectorSize) where filter.keeps(change.sequence) {
                    let content = memory.read(at: sector * sectorSize, count: sectorSize)
                    bytes.write(content[...], at: sector * sectorSize)
                }
            }
        }
        bytes.resize(to: size)
        return bytes
    }
}

/// The unit that a disk writes atomically, in bytes.
private let sectorSize = 512

/// A simulated directory. It maps names to nodes twice: as programs see them, and as they are durable on the disk.
struct DirectoryNode: Sendable {
    var current: [String: Int] = [:]
    var durable: [String: Int] = [:]
}

/// An unsynced change of one or more directory entries. A crash keeps all of it or none of it.
struct DirectoryChange: Sendable {
    struct Assignment: Sendable {
        var directory: Int
        var name: String
        /// The file or directory to which `name` now refers; nil if the name is removed.
        var node: Int?
    }

    var sequence: Int
    var assignments: [Assignment]
}

enum Node: Sendable {
    case file(FileNode)
    case directory(DirectoryNode)
}
