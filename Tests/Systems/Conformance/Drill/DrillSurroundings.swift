import Base
import TestSupport
import Testing

/// What all rows of one run have in common besides their faults. The run's seed decides it.
struct DrillSurroundings: Hashable, CustomStringConvertible {
    /// The peer URLs and the members' certificates have names, which a name server resolves.
    var hasNames: Bool = false
    /// A member gets a new peer address at each restart. Its clients' address stays.
    var hasNewAddresses: Bool = false
    /// A round trip between two peer addresses takes ``roundTrip``.
    var isFar: Bool = false
    /// One of the three members is etcd's.
    var hasEtcd: Bool = false

    var roundTrip: Duration { isFar ? .milliseconds(80) : .zero }

    /// The words of `DRILL_SURROUNDINGS` and of the drill's last line.
    private static var choices: [(path: WritableKeyPath<Self, Bool>, yes: String, no: String)] {
        [
            (\.hasNames, "names", "addresses"), (\.hasNewAddresses, "moving", "fixed"), (\.isFar, "80ms", "0ms"),
            (\.hasEtcd, "etcd", "no-etcd"),
        ]
    }

    var description: String { Self.choices.map { self[keyPath: $0.path] ? $0.yes : $0.no }.joined(separator: ",") }
}

extension DrillSurroundings {
    /// - Parameter words: separated by commas. Each overrides one draw.
    init(seed: UInt64, overriddenBy words: String = "") throws {
        self.init()
        var random = SeededGenerator(seed: seed)
        for choice in Self.choices { self[keyPath: choice.path] = random.chance(1, in: 2) }
        for word in words.split(separator: ",").map(String.init) {
            guard let choice = Self.choices.first(where: { $0.yes == word || $0.no == word }) else {
                let known = Self.choices.map { "\($0.yes) or \($0.no)" }.joined(separator: ", ")
                throw Drill.Failed(description: "DRILL_SURROUNDINGS has \"\(word)\", but takes \(known)")
            }
            self[keyPath: choice.path] = word == choice.yes
        }
    }
}

@Suite(.needsOwnProcess) struct DrillSurroundingsTests {
    @Test func seedsDrawAllSurroundingsAndTheirWordsRepeatThem() throws {
        let drawn = try (1...200).map { try DrillSurroundings(seed: UInt64($0)) }
        #expect(Set(drawn).count == 16)
        for one in drawn { #expect(try DrillSurroundings(seed: 1, overriddenBy: "\(one)") == one) }
    }

    @Test func aWordOverridesOnlyItsOwnDraw() throws {
        var expected = try DrillSurroundings(seed: 7)
        expected.isFar.toggle()
        #expect(try DrillSurroundings(seed: 7, overriddenBy: expected.isFar ? "80ms" : "0ms") == expected)
        #expect(throws: Drill.Failed.self) { try DrillSurroundings(seed: 7, overriddenBy: "names,far") }
    }
}
