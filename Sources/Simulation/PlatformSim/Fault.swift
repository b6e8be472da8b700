package import Platform

/// A fault that is injected into the next matching calls.
package struct Fault: Sendable {
    package enum Operation: Sendable, Hashable {
        case open, read, write, sync, allocate, truncate, rename, remove, createDirectory, syncDirectory, list, lock,
            map
    }

    package enum Effect: Sendable, Equatable {
        /// The call does nothing and fails.
        case fail(DiskError.Reason)
        /// The call takes effect but still fails, as when a file server's reply is lost.
        case loseAnswer(DiskError.Reason)
        /// A sync of a file fails, and its dirty pages are marked clean, as on Linux. Programs still read the data,
        /// later syncs skip them, and a power loss loses them, unless they are written again.
        case loseWrites(DiskError.Reason)
        /// A write stores this many of its bytes and then fails, as on a disk that becomes full.
        case failAfter(bytes: Int, DiskError.Reason)
        /// A read returns at most this many bytes.
        case shortRead(count: Int)
        /// The call stalls for this long. The disk reports the duration to its `onStall` callback, and does not really
        /// wait.
        case stall(Duration)
    }

    package var operation: Operation
    /// A substring that the call's path must contain; nil matches any path.
    package var path: String?
    /// How many matching calls succeed before the first affected one.
    package var after: Int
    /// How many calls are affected.
    package var times: Int
    package var effect: Effect

    package init(_ operation: Operation, path: String? = nil, after: Int = 0, times: Int = 1, _ effect: Effect) {
        precondition(after >= 0 && times > 0)
        self.operation = operation
        self.path = path
        self.after = after
        self.times = times
        self.effect = effect
    }

    func matches(_ operation: Operation, _ path: String) -> Bool {
        guard operation == self.operation else { return false }
        guard let part = self.path else { return true }
        return path.containsBytes(of: part)
    }
}

/// A point within a series of calls at which a disk stops, as if the process had ended there.
package struct CrashPoint: Sendable {
    /// An identifier that the caller chooses. `SimDisk.reachedCrashPoint` reports it.
    package var id: Int
    /// The disk call from which `changesLeft` counts down to the crash, given by its operation and a substring of its
    /// path. It is nil once that call has happened.
    private var beginning: (operation: Fault.Operation, path: String)?
    private var changesLeft: Int

    /// Creates a point at which a simulated disk stops.
    /// - Parameters:
    ///   - id: any number that identifies this point.
    ///   - changes: how many calls that change or sync the disk succeed before it stops.
    ///   - beginning: the call at which to start counting; nil to start at the next call.
    package init(id: Int, afterChanges changes: Int, from beginning: (operation: Fault.Operation, path: String)? = nil)
    {
        precondition(changes >= 0, "a crash point before the first call")
        self.id = id
        self.beginning = beginning
        changesLeft = changes
    }

    /// Counts a call that changes or syncs something.
    /// - Returns: whether the disk must stop before this call.
    mutating func isReached(by operation: Fault.Operation, _ path: String) -> Bool {
        if let beginning, operation != beginning.operation || !path.containsBytes(of: beginning.path) { return false }
        beginning = nil
        changesLeft -= 1
        return changesLeft < 0
    }
}

extension String {
    fileprivate func containsBytes(of part: String) -> Bool {
        utf8.indices.contains { utf8[$0...].starts(with: part.utf8) }
    }
}
