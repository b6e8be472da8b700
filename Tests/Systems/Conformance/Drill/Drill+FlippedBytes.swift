import Base
import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

// A row in which bytes change in the database file of a running member. Nobody may copy them, the member has to find
// them and heal itself, and the others have to serve meanwhile.
extension Drill {
    static let healingArguments = ["--backend-scrub-interval=2s", "--resync-corrupt-member"]
    private static let values = 300

    private static func value(_ number: Int) -> String { "drilled \(number) " + String(repeating: "v", count: 300) }

    /// - Returns: the figures of the run.
    func withstandFlippedBytes(seed: UInt64) async throws -> String {
        var random = SeededGenerator(seed: seed)
        let healthy = Self.victim + 2
        try await withThrowingDiscardingTaskGroup { group in
            let client = try await UnaryClient.connect(to: try #require(cluster.members[healthy].server))
            for number in 0..<Self.values {
                let request = KVRequest.put(
                    .with { ($0.key, $0.value) = (Data("flipped/\(number)".utf8), Data(Self.value(number).utf8)) })
                group.addTask { _ = try await client.call(request) }
            }
        }
        let end = ContinuousClock.now + .seconds(row.seconds)
        var healings: [Duration] = []
        while healings.count < 2 || ContinuousClock.now < end {
            try await cluster.moveLeadership(to: row.leader)
            let (number, found) = (random.next(below: Self.values), try findings)
            try await flipBit(inValue: number, &random)
            let start = ContinuousClock.now
            // In every second round only the scrub meets the page.
            if healings.count.isMultiple(of: 2) { try await expectSoundCopies() }
            try await cluster.wait("the damage to be found and healed", atMost: .seconds(60)) {
                try? await cluster.put("meanwhile", "\(start)", at: healthy, timeout: .seconds(2))
                guard try findings > found else { return false }
                return (try? await cluster.get("flipped/\(number)", at: Self.victim)) == Self.value(number)
            }
            healings.append(.now - start)
            try await awaitRecovery()
            try await cluster.expectEqualHashes()
        }
        try await expectDoctorToFindNoError()
        return "\(healings.count) times healed, within \((healings.max() ?? .zero).components.seconds + 1) s"
    }

    /// How often the sick member has found damage.
    private var findings: Int {
        get throws {
            try #require(cluster.members[Self.victim].server).log.ranges(of: "the database file is damaged").count
        }
    }

    /// Flips it in every page that has the value, since some of those are free.
    private func flipBit(inValue number: Int, _ random: inout SeededGenerator) async throws {
        let url = URL(fileURLWithPath: cluster.members[Self.victim].options.dataDirectory + "/member/snap/db")
        let value = Data(Self.value(number).utf8)
        try await cluster.wait("the value in the file") { try Data(contentsOf: url).range(of: value) != nil }
        let (bytes, file) = (try Data(contentsOf: url), try FileHandle(forUpdating: url))
        var rest = bytes.startIndex
        while let place = bytes.range(of: value, in: rest..<bytes.endIndex) {
            let offset = place.lowerBound + random.next(below: value.count)
            try file.seek(toOffset: UInt64(offset))
            try file.write(contentsOf: [bytes[offset] ^ 1 << UInt8(random.next(below: 8))])
            rest = place.upperBound
        }
        try file.close()
    }

    /// A snapshot and a defragmentation may fail. If the defragmentation hid the damage, the member would not heal.
    private func expectSoundCopies() async throws {
        let path = directory + "/snapshot"
        for arguments in [["defrag"], ["snapshot", "save", path]] {
            let command = ctl(arguments, at: [Self.victim])
            guard try await Subprocess.run(command[0], Array(command.dropFirst())).status == 0 else { return }
        }
        let status = try await Subprocess.run(tools + "/martletutl", ["snapshot", "status", path])
        guard status.status == 0 else { throw Failed(description: "a saved snapshot: \(status.errorText)") }
    }
}
