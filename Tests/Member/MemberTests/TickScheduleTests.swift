import Base
import MartletMemberCore
import Platform
import Testing

@Suite struct TickScheduleTests {
    private let start = Instant(nanoseconds: 1_000_000_000)
    private let tick = Duration.milliseconds(100)

    /// Heartbeats at random times and with pauses; iterations only for them and for the timer.
    @Test(arguments: [2, 5, 6, 10, 50]) func noTickIsLostOrLongDelayed(electionTicks: Int) {
        for seed in 1...20 as ClosedRange<UInt64> {
            var random = SeededGenerator(seed: seed)
            var schedule = TickSchedule(interval: tick, electionTicks: electionTicks, now: start)
            var (heartbeat, next, ticks): (Instant?, Instant, Int) = (nil, start, 0)
            for _ in 0..<500 {
                let now = min(next, schedule.timer)
                ticks += schedule.takeUntimed(at: now)
                if let late = schedule.takeTimed(at: now) {
                    #expect(late == .zero, "seed \(seed)")
                    ticks += 1
                }
                #expect(ticks == Int((now - start).inNanoseconds / tick.inNanoseconds), "seed \(seed)")
                if now == next {
                    heartbeat = now
                    next = now + .milliseconds(1 + random.next(below: random.chance(1, in: 10) ? 3000 : 150))
                }
                schedule.plan(heartbeat: heartbeat, at: now)
                #expect(schedule.timer > now)
                // A tick without a timer comes before any campaign.
                if schedule.timer - now > tick, let heartbeat {
                    #expect(schedule.timer - heartbeat < tick * electionTicks, "seed \(seed)")
                }
            }
        }
    }

    @Test func aPauseOfTheProcessCountsOnlyThePlannedTicks() {
        var schedule = TickSchedule(interval: tick, electionTicks: 10, now: start)
        #expect(schedule.takeTimed(at: start + tick) == .zero)
        schedule.plan(heartbeat: start + tick, at: start + tick)
        #expect(schedule.timer == start + tick * 5)
        let later = start + .seconds(60)
        #expect(schedule.takeUntimed(at: later) == 3)
        #expect(schedule.takeTimed(at: later) == .seconds(59.5))
        schedule.plan(heartbeat: start + tick, at: later)
        #expect(schedule.timer == later + tick)
    }

    /// The member runs for 50 ms in each 450. Go's ticker then gives the late tick, and in every second turn another.
    @Test func aStarvedMemberGetsAsManyTicksAsEtcd() {
        var schedule = TickSchedule(interval: tick, electionTicks: 10, now: start)
        let moments = (1...20).flatMap { turn in [10, 60].map { start + .milliseconds(450 * turn + $0) } }
        #expect(moments.count { schedule.takeTimed(at: $0) != nil } == 30)
    }

    @Test func theLossOfTheLeaderBringsEveryTimerBack() {
        var schedule = TickSchedule(interval: tick, electionTicks: 10, now: start)
        _ = schedule.takeTimed(at: start + tick)
        schedule.plan(heartbeat: start + tick, at: start + tick)
        schedule.plan(heartbeat: nil, at: start + tick)
        #expect(schedule.timer == start + tick * 2)
    }
}
