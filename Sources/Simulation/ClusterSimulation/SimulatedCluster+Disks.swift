internal import Base
internal import MartletIntegrity
internal import MartletMemberCore
internal import Platform
package import PlatformSim

// Operations on the members' disks from outside: injected faults, and databases that arrive over the network.
extension SimulatedCluster {
    /// Makes the next sync of one of member `i`'s files fail, and lose the data that it should have written.
    /// - Parameter path: a substring of the file's path.
    package func failNextSync(of path: String, at i: Int) {
        disks[i].inject(Fault(.sync, path: path, .loseWrites(.io)))
    }

    /// Flips a bit in the used part of a member's backend file or WAL. The member must not be running.
    /// - Parameter choose: returns a random number below its argument.
    /// - Returns: a description of the bit's position, and a copy of the disk from before the flip.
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

    /// Gives member `i` another disk. The member must not be running.
    package func replaceDisk(_ i: Int, by disk: SimDisk) {
        precondition(members[i] == nil, "member \(i) uses its disk")
        disks[i] = disk
    }

    /// Simulates a power loss at a member's `n`-th sync from now: that sync and all later disk calls fail.
    package func stopDisk(_ i: Int, afterSyncs n: Int) { disks[i].stop(atSync: disks[i].syncCount + n) }

    /// Makes writes to some of a member's files fail with ENOSPC, until ``healDisk(_:)``.
    /// - Parameter path: a substring of the files' paths.
    package func fillDisk(at path: String, of i: Int) {
        disks[i].inject(Fault(.write, path: path, times: .max, .fail(.noSpace)))
    }

    /// Removes the faults of a member's disk.
    /// - Returns: whether an injected fault was still pending; false if all of them have already fired.
    package func healDisk(_ i: Int) -> Bool {
        defer {
            disks[i].clearFaults()
            disks[i].stop(atSync: nil)
        }
        return disks[i].waitingFaults > 0
    }

    /// Corrupts the newest value in a member's backend file. The member must not be running.
    package func alter(_ i: Int) throws {
        try AlteredStore.changeNewestValue(in: "data/member/snap/db", on: disks[i])
    }

    /// Changes the value of one record in a bucket of a member's backend file. The member must not be running.
    package func alterRow(of bucket: String, at i: Int, to value: (_ old: [UInt8]) -> [UInt8]?) throws {
        try AlteredStore.changeRow(of: bucket, in: "data/member/snap/db", on: disks[i], to: value)
    }

    /// Simulates the download of a peer's database: copies the database of `giver` to the path where `receiver` expects
    /// the download.
    package func storeDatabase(of giver: Int, at receiver: Int) throws {
        let file = try disks[receiver].open(Self.fetchedDatabase, .truncate)
        let database = try self[giver].database()
        try file.write(database.span.bytes, at: 0)
        try file.sync()
        try file.close()
    }

    /// Notifies a member that the database which it has requested from a peer is now on its disk.
    package func tellFetchedDatabase(_ i: Int) {
        members[i]?.receive(.corruption(.databaseFetched(.success(Self.fetchedDatabase))))
    }

    package func hasFetchedDatabase(_ i: Int) throws -> Bool { try disks[i].exists(Self.fetchedDatabase) }

    static let fetchedDatabase = "data/member/snap/tmp-fetched"

    /// Stores the database of a leader's snapshot on `disk`, with the same disk calls as the real peer transport.
    func store(_ database: [UInt8], _ index: LogIndex, on disk: SimDisk) throws {
        let file = try disk.open("data/member/snap/tmp1", .truncate)
        try file.write(database.span.bytes, at: 0)
        try file.sync()
        try file.close()
        try disk.rename(file.path, to: "data/member/snap/\(Hexadecimal.padded(index.rawValue)).snap.db")
        try disk.syncDirectory("data/member/snap")
    }
}
