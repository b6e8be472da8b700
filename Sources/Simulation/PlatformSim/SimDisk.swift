internal import Base
internal import MartletPlatformLinux
package import Platform
internal import Synchronization

/// A disk in memory that distinguishes synced from unsynced changes and simulates crashes and faults.
///
/// Files become durable by `syncData` or `sync`, names by `syncDirectory` of their directory: a new file's content can
/// survive a crash without its name, and the other way round. The disk starts with an empty root directory. Every call
/// takes one lock, so all threads may use it.
package final class SimDisk: Disk {
    let state: Mutex<FileSystem>
    private let onStall: @Sendable (Duration) -> Void

    /// - Parameters:
    ///   - isLocal: false for the stricter rules of NFS, SMB and FUSE on open files and locks.
    ///   - onStall: gets the duration of each call that an injected fault delays. Called outside of the lock.
    package convenience init(isLocal: Bool = true, onStall: @escaping @Sendable (Duration) -> Void = { _ in }) {
        var empty: FileSystem = FileSystem()
        empty.isLocal = isLocal
        self.init(empty, onStall: onStall)
    }

    private init(_ state: consuming sending FileSystem, onStall: @escaping @Sendable (Duration) -> Void) {
        self.state = Mutex(state)
        self.onStall = onStall
    }

    // MARK: Crashes and faults

    /// Returns the disk as it would be after a power loss at this moment. This disk does not change, so the same moment
    /// can be crashed under many policies. O(number of files and unsynced changes).
    package func crash(_ policy: CrashPolicy) -> SimDisk {
        let image = state.withLock { $0.crashed(policy) }
        return SimDisk(image, onStall: onStall)
    }

    /// How many calls of `syncData`, `sync` and `syncDirectory` there have been.
    package var syncCount: Int { state.withLock { $0.syncCount } }

    /// Makes the disk's `n`-th sync, counted from 1 since its creation, and every later call fail with `.stopped` and
    /// do nothing. Pass nil to cancel the stop.
    package func stop(atSync n: Int?) {
        state.withLock {
            $0.stopAtSync = n
            $0.stopped = false
        }
    }

    /// Makes all further calls fail with `.stopped`.
    package func stop() { state.withLock { $0.stopped = true } }

    /// Adds a point at which the disk stops, as if the process had crashed. From then on, all calls fail with
    /// `.stopped` and do nothing.
    package func add(_ point: CrashPoint) { state.withLock { $0.crashPoints.append(point) } }

    /// The ID of the `CrashPoint` at which the disk has stopped; nil if it has reached none.
    package var reachedCrashPoint: Int? { state.withLock { $0.reachedCrashPoint } }

    /// Removes all crash points. A disk that has stopped at one works again.
    package func clearCrashPoints() {
        state.withLock {
            $0.crashPoints = []
            $0.reachedCrashPoint = nil
        }
    }

    /// Releases all locks and open files, as the kernel does when a process ends. The simulation may still hold the
    /// file objects.
    package func releaseLocks() {
        state.withLock { state in
            for node in state.nodes.keys where state.file(node)?.isOpen == true {
                state.withFile(node) { $0.endProcess() }
            }
        }
    }

    package func inject(_ fault: Fault) { state.withLock { $0.faults.append(fault) } }

    package func clearFaults() { state.withLock { $0.faults = [] } }

    /// How many injected faults have not yet affected all of their calls.
    package var waitingFaults: Int { state.withLock { $0.faults.count } }

    /// Flips one bit of a file (0…7 of the byte at `offset`), durably and without an error.
    package func flipBit(_ bit: Int, at offset: Int64, of path: String) throws(DiskError) {
        precondition((0..<8).contains(bit) && offset >= 0)
        try state.withLock { state throws(DiskError) in
            let node = try state.find(path, operation: "flip")
            guard state.file(node) != nil else { throw DiskError(.isADirectory, operation: "flip", path: path) }
            state.withFile(node) { $0.flip(bit: bit, at: Int(offset)) }
        }
    }

    /// Creates a file and its parent directories, all durable.
    package func install(_ bytes: [UInt8], at path: String) throws(DiskError) {
        try state.withLock { state throws(DiskError) in
            let parts = FileSystem.components(path)
            for i in 1..<max(1, parts.count) {
                let above = parts[..<i].joined(separator: "/")
                let (parent, name) = try state.findParent(above, operation: "install")
                if state.entries(of: parent)?[name] == nil {
                    let node = state.add(.directory(DirectoryNode()))
                    state.change([.init(directory: parent, name: name, node: node)])
                    state.syncDirectory(parent)
                }
            }
            let (parent, name) = try state.findParent(path, operation: "install")
            var content = SparseBytes()
            content.write(bytes[...], at: 0)
            let node = state.add(.file(FileNode(durable: content)))
            state.change([.init(directory: parent, name: name, node: node)])
            state.syncDirectory(parent)
        }
    }

    /// The whole content of a file, as programs see it.
    package func contents(of path: String) throws(DiskError) -> [UInt8] {
        try state.withLock { state throws(DiskError) in
            guard let file = state.file(try state.find(path, operation: "read")) else {
                throw DiskError(.isADirectory, operation: "read", path: path)
            }
            return file.current.read(at: 0, count: file.current.size)
        }
    }

    /// Starts to record all calls that change the disk, such as `write a/b 4096+512`.
    package func startRecording() { state.withLock { $0.recording = [] } }

    /// The calls that have changed the disk since `startRecording`.
    package var recording: [String] { state.withLock { $0.recording ?? [] } }

    // MARK: Every call

    /// The effect of an injected fault on a call.
    struct Disturbance {
        var shortRead: Int?
        var failAfter: (bytes: Int, error: DiskError)?
        var losesWrites: DiskError?
    }

    /// Runs one call under the lock: checks for a stop and for faults, then runs `body`.
    /// - Parameter note: describes a call that changes or syncs something; nil for others.
    func perform<R>(
        _ operation: Fault.Operation, _ name: String, _ path: String, note: @autoclosure () -> String? = nil,
        _ body: (inout FileSystem, Disturbance) throws(DiskError) -> R
    ) throws(DiskError) -> R {
        var stall: Duration?
        defer { if let stall { onStall(stall) } }
        return try state.withLock { state throws(DiskError) in
            for i in state.crashPoints.indices where note() != nil && state.reachedCrashPoint == nil {
                if state.crashPoints[i].isReached(by: operation, path) {
                    state.reachedCrashPoint = state.crashPoints[i].id
                }
            }
            if state.stopped || state.reachedCrashPoint != nil {
                throw DiskError(.stopped, operation: name, path: path)
            }
            if operation == .sync || operation == .syncDirectory {
                state.syncCount += 1
                if let stopAt = state.stopAtSync, state.syncCount >= stopAt {
                    state.stopped = true
                    throw DiskError(.stopped, operation: name, path: path)
                }
            }
            if state.recording != nil, let note = note() { state.recording?.append("\(name) \(note)") }
            var disturbance = Disturbance()
            switch SimDisk.takeFault(&state, operation, path) {
            case .fail(let reason)?: throw DiskError(reason, operation: name, path: path)
            case .loseAnswer(let reason)?:
                _ = try body(&state, disturbance)
                throw DiskError(reason, operation: name, path: path)
            case .failAfter(let bytes, let reason)?:
                disturbance.failAfter = (bytes, DiskError(reason, operation: name, path: path))
            case .loseWrites(let reason)?:
                disturbance.losesWrites = DiskError(reason, operation: name, path: path)
            case .shortRead(let count)?: disturbance.shortRead = count
            case .stall(let duration)?: stall = duration
            case nil: break
            }
            return try body(&state, disturbance)
        }
    }

    /// The effect of the first fault that affects this call. Counts the fault down, and removes it after its last call.
    private static func takeFault(
        _ state: inout FileSystem, _ operation: Fault.Operation, _ path: String
    ) -> Fault.Effect? {
        for i in state.faults.indices where state.faults[i].matches(operation, path) {
            if state.faults[i].after > 0 {
                state.faults[i].after -= 1
                continue
            }
            let effect = state.faults[i].effect
            state.faults[i].times -= 1
            if state.faults[i].times == 0 { state.faults.remove(at: i) }
            return effect
        }
        return nil
    }
}

extension SimDisk {
    /// Always fails, because simulated files have no timestamps. Only the TLS code calls this, and TLS is not
    /// simulated.
    package func stamp(_ path: String) throws(DiskError) -> FileStamp {
        throw DiskError(.system(errno: 95, text: "operation not supported"), operation: "stat", path: path)
    }
}
