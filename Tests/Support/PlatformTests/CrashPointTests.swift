import Platform
import PlatformSim
import Testing

@Suite struct CrashPointTests {
    @Test(arguments: 0...2) func stopsWithinTheSeries(changes: Int) throws {
        let disk = SimDisk()
        disk.add(CrashPoint(id: 7, afterChanges: changes, from: (.createDirectory, "b")))
        let names = ["a", "b", "c", "d", "e"]
        for name in names {
            try? disk.createDirectory(name)
            // Reads do not count.
            _ = try? disk.list(".")
        }
        #expect(disk.reachedCrashPoint == 7)
        #expect(throws: DiskError.self) { try disk.list(".") }
        disk.clearCrashPoints()
        #expect(try disk.list(".") == Array(names.prefix(1 + changes)))
    }
}
