internal import Base
internal import MartletIntegrity
internal import MartletMemberCore
internal import Platform
package import PlatformSim

// What happens to the members' disks from outside: faults, and databases that the network stores there.
extension SimulatedCluster {
    /// The next sync of a file of a member fails, and the disk forgets what it was to write.
    /// - Parameter path: a part of the file's path.
    package func failNextSync(of path: String, at i: Int) {
        disks[i].inject(Fault(.sync, path: path, .loseWrites(.io)))
    }

    /// Flips a bit in the used part of a member's backend file or of its log, while the member does not run.
    /// - Parameter choose: chooses a number below another one.
    /// - Returns: the place of the bit, and the disk as it was before.
    package func flipBit(_ i: Int, _ choose: (Int) -> Int) throws -> (bit: String, copy: SimDisk) {
        let copy = disks[i].crash(.keepUnsynced)
        var path = "data/member/snap/db"
        if choose(2) == 0 {
            let directory = "data/member/wal"
            let segments = try disks[i].list(directory).filter { $0.hasSuffix(".wal") }
            path = "\(directory)/\(segments[choose(segments.count)])"
        }
        let used = (try disks[i].contents(of: path).lastIndex { $0 != 0 } ?? 0) + 1
        let offset = choose(used)
        let bit = choose(8)
        try disks[i].flipBit(bit, at: Int64(offset), of: path)
        return ("\(bit) of byte \(offset) of \(path)", copy)
    }

    /// A member that does not run gets another disk.
    package func replaceDisk(_ i: Int, by disk: SimDisk) {
        precondition(members[i] == nil, "member \(i) uses its disk")
        disks[i] = disk
    }

    /// The `n`-th sync of a member from now and all later disk calls fail, as when its machine loses power.
    package func stopDisk(_ i: Int, afterSyncs n: Int) { disks[i].stop(atSync: disks[i].syncCount + n) }

    /// There is no space for what a member writes to some of its files, until ``healDisk(_:)``.
    /// - Parameter path: a part of the files' paths.
    package func fillDisk(at path: String, of i: Int) {
        disks[i].inject(Fault(.write, path: path, times: .max, .fail(.noSpace)))
    }

    /// Removes the faults of a member's disk.
    /// - Returns: false when one has failed already.
    package func healDisk(_ i: Int) -> Bool {
        defer {
            disks[i].clearFaults()
            disks[i].stop(atSync: nil)
        }
        return disks[i].waitingFaults > 0
    }

    /// The newest value that a member has in its file, while it does not run, becomes another one.
    package func alter(_ i: Int) throws {
        try AlteredStore.changeNewestValue(in: "data/member/snap/db", on: disks[i])
    }

    /// A row of a bucket that a member has in its file, while it does not run, gets another value.
    package func alterRow(of bucket: String, at i: Int, to value: (_ old: [UInt8]) -> [UInt8]?) throws {
        try AlteredStore.changeRow(of: bucket, in: "data/member/snap/db", on: disks[i], to: value)
    }

    /// Puts the database of one member where another expects one that it has asked for.
    package func storeDatabase(of giver: Int, at receiver: Int) throws {
        let file = try disks[receiver].open(Self.fetchedDatabase, .truncate)
        let database = try self[giver].database()
        try file.write(database.span.bytes, at: 0)
        try file.sync()
        try file.close()
    }

    /// Tells a member that a database which it has asked for is there.
    package func tellFetchedDatabase(_ i: Int) {
        members[i]?.receive(.corruption(.databaseFetched(.success(Self.fetchedDatabase))))
    }

    package func hasFetchedDatabase(_ i: Int) throws -> Bool { try disks[i].exists(Self.fetchedDatabase) }

    static let fetchedDatabase = "data/member/snap/tmp-fetched"

    /// Stores the database of a leader's snapshot in the steps that the transport takes.
    func store(_ database: [UInt8], _ index: LogIndex, on disk: SimDisk) throws {
        let file = try disk.open("data/member/snap/tmp1", .truncate)
        try file.write(database.span.bytes, at: 0)
        try file.sync()
        try file.close()
        try disk.rename(file.path, to: "data/member/snap/\(Hexadecimal.padded(index.rawValue)).snap.db")
        try disk.syncDirectory("data/member/snap")
    }
}
