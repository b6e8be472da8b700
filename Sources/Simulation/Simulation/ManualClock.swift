internal import Base
public import Platform
internal import Synchronization

/// A clock that stands still until it is advanced: the time of a simulation.
public final class ManualClock: Clock {
    private let nanoseconds: Atomic<UInt64>

    public init(time: Instant = Instant(nanoseconds: 1_000_000_000)) { nanoseconds = Atomic(time.nanoseconds) }

    /// The monotonic time. It must not go backwards.
    public var time: Instant {
        get { Instant(nanoseconds: nanoseconds.load(ordering: .relaxed)) }
        set { nanoseconds.store(newValue.nanoseconds, ordering: .relaxed) }
    }

    public func now() -> Instant { time }

    /// Returns the simulated wall-clock time: 2023-11-14 22:13:20 UTC plus the monotonic time.
    public func unixMilliseconds() -> Int64 { 1_700_000_000_000 + Int64(time.nanoseconds / 1_000_000) }

    /// Moves the clock forward by `duration`, which must not be negative.
    public func advance(_ duration: Duration) {
        precondition(duration >= .zero, "the time went backwards by \(duration)")
        time = time + duration
    }
}
