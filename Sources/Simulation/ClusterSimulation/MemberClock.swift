internal import Base
package import Platform
package import Simulation
internal import Synchronization

/// The clock of a member's machine: its monotonic time may pass faster or slower than the simulation's, and its wall
/// clock may be set.
package final class MemberClock: Clock {
    private struct State {
        /// Nanoseconds that the clock gains in a millisecond; negative if it loses.
        var gain: Int64 = 0
        /// The same moment on both clocks, since which `gain` has been the same.
        var origin: (world: UInt64, own: UInt64)
        /// Milliseconds by which the wall clock is wrong.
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

    /// Sets the wall clock wrong.
    /// - Parameter milliseconds: its difference to the simulation's; 0 sets it right.
    package func setWallError(milliseconds: Int64) { state.withLock { $0.wallError = milliseconds } }

    /// - Parameter perMille: by how much the clock runs faster than the simulation's; negative for slower.
    package func setDrift(perMille: Int) {
        state.withLock { state in
            state.origin = (world.time.nanoseconds, state.time(at: world.time).nanoseconds)
            state.gain = Int64(perMille) * 1_000
        }
    }

    /// When this clock will show a time; the present if it does already.
    package func worldTime(of time: Instant) -> Instant {
        let (present, own, gain) = state.withLock { (world.time, $0.time(at: world.time), $0.gain) }
        guard time > own else { return present }
        let left = Int64(time.nanoseconds - own.nanoseconds)
        // With a drift both divisions round down, and the clock must show the time by then.
        let wait = gain == 0 ? left : left * 1_000_000 / (1_000_000 + gain) + 2
        return Instant(nanoseconds: present.nanoseconds + UInt64(wait))
    }
}
