internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// An open file of a simulated disk. Stays usable when the file is removed or renamed.
final class SimFile: DiskFile {
    private let disk: SimDisk
    private let node: Int
    let path: String
    private let writable: Bool
    /// The number of this open file description, which owns the locks.
    private let description: Int
    private let closed = Atomic<Bool>(false)

    init(disk: SimDisk, node: Int, path: String, writable: Bool, description: Int) {
        self.disk = disk
        self.node = node
        self.path = path
        self.writable = writable
        self.description = description
    }

    deinit {
        if !closed.load(ordering: .acquiring) { releaseLocks() }
    }

    private func perform<R>(
        _ operation: Fault.Operation, _ name: String, changes: Bool = false, note: @autoclosure () -> String? = nil,
        _ body: (inout FileSystem, SimDisk.Disturbance) throws(DiskError) -> R
    ) throws(DiskError) -> R {
        guard !closed.load(ordering: .acquiring) else { throw DiskError(.closed, operation: name, path: path) }
        guard writable || !changes else {
            throw DiskError(.system(errno: 9, text: "bad file descriptor"), operation: name, path: path)
        }
        return try disk.perform(operation, name, path, note: note()) { state, disturbance throws(DiskError) in
            if changes || operation == .read || operation == .map,
                state.isLockedOut(description, of: node, writing: changes)
            {
                throw DiskError(.permissionDenied, operation: name, path: path)
            }
            return try body(&state, disturbance)
        }
    }

    func size() throws(DiskError) -> Int64 {
        try perform(.open, "fstat") { state, _ in Int64(state.file(node)?.current.size ?? 0) }
    }

    func read(at offset: Int64, count: Int) throws(DiskError) -> [UInt8] {
        precondition(offset >= 0 && count >= 0)
        return try perform(.read, "read") { state, disturbance in
            state.file(node)?.current.read(at: Int(offset), count: min(count, disturbance.shortRead ?? count)) ?? []
        }
    }

    func write(_ bytes: RawSpan, at offset: Int64) throws(DiskError) {
        precondition(offset >= 0)
        do throws(DiskError) { try store(bytes.copyBytes(), at: offset) } catch {
            if error.reason == .noSpace { disk.state.withLock { $0.reportDeferredWrites(of: node) } }
            throw error
        }
    }

    private func store(_ data: [UInt8], at offset: Int64) throws(DiskError) {
        try perform(.write, "write", changes: true, note: "\(path) \(offset)+\(data.count)") {
            state, disturbance throws(DiskError) in
            let sequence = state.takeSequence()
            let stored = disturbance.failAfter.map { Array(data.prefix($0.bytes)) } ?? data
            state.withFile(node) { $0.write(stored, at: Int(offset), sequence: sequence) }
            if let error = disturbance.failAfter?.error { throw error }
        }
    }

    func syncData() throws(DiskError) {
        try sync("fdatasync")
    }

    func sync() throws(DiskError) {
        try sync("fsync")
    }

    private func sync(_ name: String) throws(DiskError) {
        try perform(.sync, name, note: path) { state, disturbance throws(DiskError) in
            guard let error = disturbance.losesWrites else { return state.withFile(node) { $0.sync() } }
            state.withFile(node) { $0.loseWrites() }
            throw error
        }
    }

    func allocate(upTo length: Int64) throws(DiskError) {
        try perform(.allocate, "fallocate", changes: true, note: "\(path) \(length)") { state, _ in
            let sequence = state.takeSequence()
            state.withFile(node) { file in
                if Int(length) > file.current.size { file.resize(to: Int(length), sequence: sequence) }
            }
        }
    }

    func truncate(to length: Int64) throws(DiskError) {
        precondition(length >= 0)
        try perform(.truncate, "truncate", changes: true, note: "\(path) \(length)") { state, _ in
            let sequence = state.takeSequence()
            state.withFile(node) { $0.resize(to: Int(length), sequence: sequence) }
        }
    }

    var isOrphan: Bool {
        disk.state.withLock { state in
            state.file(node)?.descriptions == [description]
                && !state.nodes.keys.contains { state.entries(of: $0)?.values.contains(node) == true }
        }
    }

    func lock(_ kind: LockKind) throws(DiskError) {
        let name = kind == .flock ? "flock" : "fcntl"
        try perform(.lock, name) { state, _ throws(DiskError) in
            guard (try? state.find(path, operation: name)) == node else {
                throw DiskError(.locked, operation: name, path: path)
            }
            try state.withFile(node) { [isLocal = state.isLocal] file throws(DiskError) in
                let conflicts: Bool = file.locks.contains {
                    $0.description != description && ($0.kind == kind || !isLocal) && (writable || !$0.isShared)
                }
                guard !conflicts else { throw DiskError(.locked, operation: name, path: path) }
                // SMB would grant an exclusive lock while the file is mapped through another descriptor, and the next
                // page fault in that mapping would kill the process. The simulation refuses the lock instead.
                if !isLocal, writable,
                    file.mappedDescriptions.contains(where: { $0 != description && file.descriptions.contains($0) })
                {
                    throw DiskError(.io, operation: "\(name) beside another mapping", path: path)
                }
                file.locks.append(FileNode.Lock(kind: kind, description: description, isShared: !writable))
            }
        }
    }

    func map(capacity: Int) throws(DiskError) -> any DiskMapping {
        try perform(.map, "mmap") { state, _ throws(DiskError) in
            let memory = try ReservedMemory(capacity: capacity)
            state.withFile(node) { $0.map(memory, by: description) }
            return memory
        }
    }

    func close() throws(DiskError) {
        guard !closed.exchange(true, ordering: .acquiringAndReleasing) else {
            throw DiskError(.closed, operation: "close", path: path)
        }
        releaseLocks()
    }

    /// Closes this open file description and releases its locks. It also works on a stopped disk, as the kernel
    /// releases locks when a process ends.
    private func releaseLocks() {
        disk.state.withLock { state in
            state.withFile(node) { file in
                file.descriptions.remove(description)
                file.locks.removeAll { $0.description == description }
            }
        }
    }
}
