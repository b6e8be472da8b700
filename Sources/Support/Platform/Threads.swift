/// Lets one thread sleep until another wakes it.
///
/// A wake-up that comes before the sleep is not lost: the next `park` returns at once. Several wake-ups before a `park`
/// count as one.
public protocol Parking: Sendable {
    /// Sleeps until `unpark` or `deadline`; nil for no deadline. Only one thread may park.
    /// - Returns: whether `unpark` ended the sleep.
    @discardableResult
    func park(until deadline: Instant?) -> Bool
    /// Wakes the parked thread, or makes its next `park` return at once.
    func unpark()
}

/// A running kernel thread.
public protocol RunningThread: Sendable {
    /// Waits until the thread's body has returned. Calls after the first return at once. Traps if a thread joins
    /// itself.
    func join()
}

/// Creates threads.
public protocol Threads: Sendable {
    func makeParker() -> any Parking
    /// Starts a thread that runs `body`.
    /// - Parameters:
    ///   - name: shown by `top -H` and debuggers; the kernel keeps 15 bytes.
    ///   - body: owns its captures; no other thread may use them.
    func spawn(named name: String, body: sending @escaping () -> Void) throws(DiskError) -> any RunningThread
}
