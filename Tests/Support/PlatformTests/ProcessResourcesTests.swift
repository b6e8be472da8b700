import MartletPlatformLinux
import PlatformSim
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct ProcessResourcesTests {
    private func resources(_ files: [String: String]) throws -> ProcessResources {
        let disk = SimDisk()
        for (path, text) in files { try disk.install(Array(text.utf8), at: path) }
        return ProcessResources(on: disk)
    }

    @Test func theTightestLimitHolds() throws {
        var files = ["/proc/self/status": "Name:\tm\nCpus_allowed:\t1,0000000f\nCpus_allowed_list:\t0-3,32\n"]
        #expect(try resources(files).processors == 5 && resources(files).memoryBytes == nil)
        files["/proc/self/cgroup"] = "0::/a.slice/m.service\n"
        files["/sys/fs/cgroup/a.slice/cpu.max"] = "250000 100000\n"
        files["/sys/fs/cgroup/a.slice/memory.max"] = "max\n"
        files["/sys/fs/cgroup/a.slice/m.service/cpu.max"] = "max 100000\n"
        files["/sys/fs/cgroup/a.slice/m.service/memory.max"] = "1000\n"
        #expect(try resources(files).processors == 3 && resources(files).memoryBytes == 1000)
    }

    @Test func poolsAreBoundedUnlessGOMAXPROCSAsksForMore() {
        #expect([1, 2, 8, 64].map { Parallelism.threads(processors: $0, setting: nil) } == [1, 2, 8, 8])
        #expect(["1", "32", "1000"].map { Parallelism.threads(processors: 64, setting: $0) } == [1, 32, 64])
        for ignored in ["", "0", "-2", "2.5", "500m", "99999999999999999999"] {
            #expect(Parallelism.threads(processors: 64, setting: ignored) == 8)
        }
    }

    @Test func groupsOfVersion1() throws {
        let found = try resources([
            "/proc/self/cgroup": "4:cpu,cpuacct:/docker/c\n3:memory:/docker/c\n",
            "/sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us": "50000\n",
            "/sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us": "100000\n",
            "/sys/fs/cgroup/memory/memory.limit_in_bytes": "2000\n",
        ])
        #expect(found.processors == 1 && found.memoryBytes == 2000)
    }
}
