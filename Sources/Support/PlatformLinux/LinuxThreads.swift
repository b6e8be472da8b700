@_exported public import MartletPOSIX
public import Platform

/// The `Threads` implementation for Linux: kernel threads that park on condition variables.
public struct LinuxThreads: Threads {
    public init() {}

    public func makeParker() -> any Parking { Parker() }

    public func spawn(named name: String, body: sending @escaping () -> Void) throws(DiskError) -> any RunningThread {
        try spawnThread(named: name, body: body)
    }
}
