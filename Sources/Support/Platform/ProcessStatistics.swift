/// The kernel's statistics of this process, for the `process_*` metrics. Values that the kernel does not report are
/// zero.
public struct ProcessStatistics: Sendable {
    public var residentBytes: UInt64 = 0
    public var virtualBytes: UInt64 = 0
    /// The user and system CPU time of all threads.
    public var cpuSeconds: Double = 0
    public var openDescriptors: Int = 0
    /// The soft limit on open descriptors; `UInt64.max` for none.
    public var descriptorLimit: UInt64 = 0
    /// The soft limit on address space; `UInt64.max` for none.
    public var virtualLimit: UInt64 = 0
    /// The bytes received and sent on all interfaces of the process's network namespace, except the loopback.
    public var networkReceivedBytes: UInt64 = 0
    public var networkSentBytes: UInt64 = 0
    /// The time at which the process started, in seconds since 1970-01-01 UTC.
    public var startTime: Double = 0

    public init() {}
}

/// The CPU time of one thread of the process.
public struct ThreadUsage: Sendable, Equatable {
    public var name: String
    /// The thread's user and system CPU time.
    public var seconds: Double

    public init(name: String, seconds: Double) {
        self.name = name
        self.seconds = seconds
    }
}
