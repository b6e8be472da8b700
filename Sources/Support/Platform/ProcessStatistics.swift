/// The kernel's statistics of this process, for the `process_*` metrics. Values that the kernel does not report are
/// zero.
package struct ProcessStatistics: Sendable {
    package var residentBytes: UInt64 = 0
    package var virtualBytes: UInt64 = 0
    /// The user and system CPU time of all threads.
    package var cpuSeconds: Double = 0
    package var openDescriptors: Int = 0
    /// The soft limit on open descriptors; `UInt64.max` for none.
    package var descriptorLimit: UInt64 = 0
    /// The soft limit on address space; `UInt64.max` for none.
    package var virtualLimit: UInt64 = 0
    /// The bytes received and sent on all interfaces of the process's network namespace, except the loopback.
    package var networkReceivedBytes: UInt64 = 0
    package var networkSentBytes: UInt64 = 0
    /// The time at which the process started, in seconds since 1970-01-01 UTC.
    package var startTime: Double = 0

    package init() {}
}

/// The CPU time of one thread of the process.
package struct ThreadUsage: Sendable, Equatable {
    package var name: String
    /// The thread's user and system CPU time.
    package var seconds: Double

    package init(name: String, seconds: Double) {
        self.name = name
        self.seconds = seconds
    }
}
