import MartletBackupFormat
import MartletBackupRecording
import MartletBackupRestoring
import MartletBackupStores
import NIOHTTP1
import Synchronization
import TestSupport
import Testing

/// A store of S3 that refuses some objects, or is away.
@Suite(.needsOwnProcess) struct StoreFaultTests {
    /// - Returns: the world of two hosts, one after the other, and the first one's history.
    private func twoHistories() throws -> (world: BackupWorld, first: String) {
        let world: BackupWorld = try BackupWorld()
        for _ in 0..<2 { try world.write(3, with: world.boot()) }
        return (world, String(world.store.list()[0].prefix { $0 != "/" }))
    }

    @Test(arguments: [(403, "InvalidObjectState"), (403, "AccessDenied"), (400, "KMS.DisabledException")])
    func aRefusedHistoryHidesNoOther(status: Int, code: String) async throws {
        let (world, first): (BackupWorld, String) = try twoHistories()
        let bucket: ScriptedBucket = try await ScriptedBucket(world.store) { path in
            path.hasPrefix(first) ? .refuses(HTTPResponseStatus(statusCode: status), code: code) : nil
        }
        for verifying in [false, true] {
            let listing: BackupListing = try BackupListing(of: BackupLocation(bucket.store), verifying: verifying)
            #expect(listing.stretches.map(\.last.revision) == [7])
            #expect(listing.problems.first?.hasPrefix("s3://b/\(first)/snapshot-") == true)
        }
        #expect(try world.restore(.newest, from: bucket.store).puts == world.cluster.puts)
        withExtendedLifetime(bucket) {}
    }

    @Test func refusedCredentialsAreNoDamage() async throws {
        let (world, first): (BackupWorld, String) = try twoHistories()
        let bucket: ScriptedBucket = try await ScriptedBucket(world.store) { path in
            path.isEmpty ? nil : .refuses(.badRequest, code: "ExpiredToken")
        }
        let error: (any Error)? = #expect(throws: (any Error).self) {
            try BackupListing(of: BackupLocation(bucket.store), verifying: false)
        }
        #expect(error.map { "\($0)" }?.hasPrefix("s3://b/\(first)/snapshot-") == true)
        withExtendedLifetime(bucket) {}
    }

    /// Otherwise a backup that may not read would send everything again in each round.
    @Test func aDeniedReadingBackCondemnsNoObject() async throws {
        let world: BackupWorld = try BackupWorld()
        let host: BackupWorld.Host = try world.boot()
        try world.write(3, with: host)
        let bucket: ScriptedBucket = try await ScriptedBucket(world.store) { path in
            path.isEmpty ? nil : .refuses(.forbidden, code: "AccessDenied")
        }
        let copier: Copier = try Copier(of: host.directory, to: BackupDestination(bucket.store, recipients: []))
        #expect(try copier.list().isEmpty)
        #expect(throws: (any Error).self) { try copier.readBack(copier.localTimelines()) }
        #expect(world.store.list().allSatisfy(copier.state.has))
        withExtendedLifetime((bucket, world)) {}
    }

    @Test(arguments: [true, false]) func aRestoreOutlastsAStoreThatIsAwayFor3Seconds(atOnce: Bool) async throws {
        let world: BackupWorld = try twoHistories().world
        let since: Mutex<ContinuousClock.Instant?> = Mutex(nil)
        let bucket: ScriptedBucket = try await ScriptedBucket(world.store) { path in
            since.withLock { since in
                if since == nil, atOnce || path.contains("changes-") { since = .now }
                return since.flatMap { .now - $0 < .seconds(3) ? .dropsConnection : nil }
            }
        }
        #expect(try world.restore(.newest, from: bucket.store).puts == world.cluster.puts)
        #expect(since.withLock { $0 } != nil)
        withExtendedLifetime(bucket) {}
    }
}
