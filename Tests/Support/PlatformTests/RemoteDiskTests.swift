import MartletPlatformLinux
import Platform
import PlatformSim
import Testing

/// The simulated disk with the rules of NFS and SMB, and the replacement of an open file under them.
@Suite struct RemoteDiskTests {
    private func disk(isLocal: Bool) throws -> SimDisk {
        let disk = SimDisk(isLocal: isLocal)
        try disk.install([1], at: "d/db")
        try disk.install([2], at: "d/new")
        return disk
    }

    @Test(arguments: [true, false]) func aRenameOverAMappedFileLosesIt(isLocal: Bool) throws {
        let disk = try disk(isLocal: isLocal)
        try withExtendedLifetime(try disk.open("d/db", .read).map(capacity: 4096)) {
            #expect(((try? disk.rename("d/new", to: "d/db")) != nil) == isLocal)
            let names = try disk.list("d")
            #expect(names.contains("db"))
        }
        #expect(try disk.list("d") == [isLocal ? "db" : "new"])
    }

    @Test func anOpenFileKeepsItsNameAndItsDirectory() throws {
        let disk = try disk(isLocal: false)
        let file = try disk.open("d/db", .read)
        #expect(throws: DiskError.self) { try disk.rename("d", to: "e") }
        for name in ["d/db", "d/new"] { try disk.remove(name) }
        #expect(throws: DiskError.self) { try disk.open("d/db", .create) }
        #expect(throws: DiskError.self) { try disk.remove("d") }
        try file.close()
        try disk.rename("d", to: "e")
        try disk.remove("e")
    }

    @Test func locksAreMandatoryAndOfOneKind() throws {
        let disk = try disk(isLocal: false)
        let (holder, other) = (try disk.open("d/db", .readWrite), try disk.open("d/db", .read))
        try holder.lock(.flock)
        #expect(throws: DiskError.self) { try other.read(at: 0, count: 1) }
        #expect(throws: DiskError.self) { try other.lock(.openFileDescription) }
        try holder.close()
        #expect(try other.read(at: 0, count: 1) == [1])
    }

    @Test(arguments: [true, false], [LockKind.flock, .openFileDescription])
    func readersShareALockThatKeepsAWriterOut(isSimulated: Bool, kind: LockKind) throws {
        let directory = try TemporaryDirectory()
        let (disk, path): (any Disk, String) = isSimulated ? (SimDisk(), "a") : (LinuxDisk(), directory.path + "/a")
        let writer = try disk.open(path, .create)
        let readers = [try disk.open(path, .read), try disk.open(path, .read)]
        for reader in readers { try reader.lock(kind) }
        #expect(throws: DiskError.self) { try writer.lock(kind) }
        for reader in readers { try reader.close() }
        try writer.lock(kind)
        #expect(throws: DiskError.self) { try disk.open(path, .read).lock(kind) }
        try writer.close()
        _ = consume directory
    }

    @Test(arguments: [true, false]) func aFileThatHasBeenReplacedCannotBeLocked(isSimulated: Bool) throws {
        let directory = try TemporaryDirectory()
        let (disk, path): (any Disk, String) = isSimulated ? (SimDisk(), "a") : (LinuxDisk(), directory.path + "/a")
        let waiting = try disk.open(path, .create)
        try disk.open(path + ".new", .create).close()
        try disk.rename(path + ".new", to: path)
        #expect(throws: DiskError(.locked, operation: "flock", path: path)) { try waiting.lock(.flock) }
        try disk.open(path, .readWrite).lock(.flock)
        _ = consume directory
    }

    @Test func onlyKnownFileSystemsAreLocal() {
        #expect(["/dev/shm", "/proc", "/no/such/directory"].map(LinuxDisk().isLocal) == [true, false, false])
    }

    @Test(arguments: [true, false]) func aFileIsReplacedAgainWhileItsFormerOnesAreRead(isLocal: Bool) throws {
        let disk = try disk(isLocal: isLocal)
        var readers: [any DiskFile] = []
        for next in UInt8(2)...4 {
            readers.append(try disk.open("d/db", .read))
            try disk.install([next], at: "d/new")
            try ReplaceableFile("d/db", on: disk).replace(by: "d/new")
            #expect(try disk.crash(.loseUnsynced).contents(of: "d/db") == [next])
        }
        #expect(try readers.flatMap { try $0.read(at: 0, count: 1) } == [1, 2, 3])
        readers = []
        #expect(try disk.list("d") == ["db"])
    }

    @Test(arguments: [true, false]) func aFailureSaysWhichFileARestartFinds(isLocal: Bool) throws {
        let effects = [DiskError.Reason.io, .noSpace, .permissionDenied, .notFound]
            .flatMap { [Fault.Effect.fail($0), .loseAnswer($0)] }
        var outcomes: Set<Bool?> = []
        for operation in [Fault.Operation.rename, .syncDirectory, .remove, .list, .open] {
            for effect in effects {
                for (after, times) in [(0, 1), (1, 1), (2, 1), (0, 9), (1, 9)] {
                    let disk = try disk(isLocal: isLocal)
                    try disk.install([0], at: "d/db.martlet-aside.9")
                    let reader = try disk.open("d/db", .read)
                    disk.inject(Fault(operation, after: after, times: times, effect))
                    var keepsFormer: Bool?
                    do { try ReplaceableFile("d/db", on: disk).replace(by: "d/new") } catch {
                        keepsFormer = error.keepsFormer
                    }
                    outcomes.insert(keepsFormer)
                    disk.clearFaults()
                    try reader.close()
                    for restarted in [disk.crash(.loseUnsynced), disk] {
                        try ReplaceableFile("d/db", on: restarted).putBack()
                        let allowed: [[UInt8]] = keepsFormer.map { $0 ? [[1]] : [[1], [2]] } ?? [[2]]
                        #expect(
                            allowed.contains(try restarted.contents(of: "d/db")),
                            "\(operation) \(effect), \(times) times after \(after)")
                    }
                }
            }
        }
        #expect(outcomes == [nil, true, false])
    }
}
