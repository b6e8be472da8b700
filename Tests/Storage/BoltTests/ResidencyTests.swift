import Foundation
import MartletBolt
import MartletPlatformLinux
import Platform
import TestSupport
import Testing

/// With the kernel's page cache.
@Suite struct ResidencyTests {
    @Test(arguments: [1000, 300_000]) func loadsTheKeysAndNothingAroundThem(valueBytes: Int) throws {
        // The directory for temporary files may be in memory.
        let path = "\(PackageFiles.root)/.build/residency-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: path) }
        let keys = (0..<(12_000_000 / valueBytes)).map { [UInt8($0 >> 8), UInt8($0 & 255)] }
        let writer = try Database.open(path, on: LinuxDisk())
        let change = try writer.beginWrite()
        try change.createBucket([1])
        for key in keys { try change.put(key, [UInt8](repeating: 7, count: valueBytes), in: [1]) }
        try change.commit()
        try writer.close()

        var options = Database.Options()
        options.opensWithoutLock = true
        let bucket = try #require(try Database.open(path, on: LinuxDisk(), options: options).beginRead().bucket([1]))
        try LinuxDisk().open(path, .read).releaseCache(upTo: 1 << 30)
        // The kernel keeps the pages that the search for the bucket has mapped.
        let cold = keys.filter { !bucket.isResident($0) }
        try #require(cold.count > keys.count / 2)
        let (wanted, last) = ([cold[0], cold[cold.count / 2]], cold[cold.count - 1])
        bucket.load([[wanted[0], last], [wanted[1]]], limit: 1)
        #expect(wanted.allSatisfy(bucket.isResident))
        #expect(valueBytes < 4096 || !bucket.isResident(last))
        #expect(cold.count(where: bucket.isResident) <= 16)
    }
}
