internal import Base
package import Platform
package import Simulation
internal import Synchronization

/// The clock of a member's machine: its monotonic time may pass faster or slower than the simulation's, and its wall
/// clock may be set.
package final class MemberClock: Clock {
    private struct State {
        /// The nanoseconds that the clock gains in each millisecond; negative if it runs slow.
        var gain: Int64 = 0
        /// The moment at which `gain` last changed, on the simulation's clock and on this clock.
        var origin: (world: UInt64, own: UInt64)
        /// The milliseconds by which the wall clock is wrong.
        var wallError: Int64 = 0

        func time(at world: Instant) -> Instant {
            let elapsed = Int64(world.nanoseconds - origin.world)
            return Instant(nanoseconds: origin.own + UInt64(elapsed + elapsed * gain / 1_000_000))
        }
    }

    private let world: ManualClock
    private let state: Mutex<State>

    package init(_ world: ManualClock) {
        self.world = world
        state = Mutex(State(origin: (world.time.nanoseconds, world.time.nanoseconds)))
    }

    package func now() -> Instant { state.withLock { $0.time(at: world.time) } }

    package func unixMilliseconds() -> Int64 { world.unixMilliseconds() + state.withLock { $0.wallError } }

    /// Offsets the wall clock from the simulation's time.
    /// - Parameter milliseconds: the offset; 0 makes the clock correct again.
    package func setWallError(milliseconds: Int64) { state.withLock { $0.wallError = milliseconds } }

    /// Makes the monotonic clock run faster than the simulation's by `perMille` thousandths, or slower if that is
    /// negative.
    package func setDrift(perMille: Int) {
        state.withLock { state in
            state.origin = (world.time.nanoseconds, state.time(at: world.time).nanoseconds)
            state.gain = Int64(perMille) * 1_000
        }
    }

    /// Returns the simulation's time at which this clock will show `time`, or the present if it has already reached it.
    package func worldTime(of time: Instant) -> Instant {
        let (present, own, gain) = state.withLock { (world.time, $0.time(at: world.time), $0.gain) }
        guard time > own else { return present }
        let left = Int64(time.nanoseconds - own.nanoseconds)
        // With drift, the conversions in both directions round down. Add 2 ns, so that the clock has reached `time`
        // after the wait.
        let wait = gain == 0 ? left : left * 1_000_000 / (1_000_000 + gain) + 2
        return Instant(nanoseconds: present.nanoseconds + UInt64(wait))
    }
}
