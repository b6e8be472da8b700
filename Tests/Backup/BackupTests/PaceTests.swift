import MartletBackupRecording
import Testing

@Suite struct PaceTests {
    @Test func aJobTakesATenthOfTheTimeUnlessItsIntervalIsChosen() {
        let (free, chosen) = (Pace(nil, default: .seconds(1800)), Pace(.seconds(60), default: .seconds(1800)))
        #expect(free.interval(after: .seconds(179)) == .seconds(1800))
        #expect(free.interval(after: .seconds(900)) == .seconds(9000))
        #expect(free.rest(after: .seconds(30)) == .seconds(300))
        #expect(chosen.interval(after: .seconds(900)) == .seconds(60))
        #expect(chosen.rest(after: .seconds(900)) == .zero)
    }
}
