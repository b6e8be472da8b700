import Checkers
import Testing

/// What the checker of watches must see and must not. `RandomWatchTests` shows that it sees the mistakes of a server.
@Suite struct WatchCheckerTests {
    private static func event(_ revision: Int64, _ key: String, _ value: String?) -> ObservedEvent {
        ObservedEvent(revision: revision, change: ObservedChange(key, value))
    }

    private static func response(
        _ revision: Int64, created: Bool = false, compacted: Int64 = 0, fragment: Bool = false,
        _ events: [ObservedEvent] = []
    ) -> ObservedResponse {
        var response = ObservedResponse(revision: revision)
        response.isCreated = created
        response.isCanceled = compacted > 0
        response.compactRevision = compacted
        response.isFragment = fragment
        response.events = events
        return response
    }

    struct Case: CustomTestStringConvertible {
        var testDescription: String
        var isRight: Bool
        var responses: [ObservedResponse]

        init(_ name: String, _ isRight: Bool, _ responses: [ObservedResponse]) {
            testDescription = name
            self.isRight = isRight
            self.responses = responses
        }
    }

    private static let created = response(1, created: true)
    private static let (a2, b2) = (event(2, "a", "1"), event(2, "b", "1"))
    private static let (a3, a4) = (event(3, "a", nil), event(4, "a", "3"))

    /// Revision 2 puts a and b, 3 deletes a, 4 puts a and has no answer.
    static let cases: [Case] = [
        Case("one response for each revision", true, [created, response(2, [a2, b2]), response(3, [a3])]),
        Case("all in one", true, [created, response(3, [a2, b2, a3])]),
        Case("with the write that had no answer", true, [created, response(4, [a2, b2, a3, a4])]),
        Case("fragments", true, [created, response(3, fragment: true, [a2]), response(3, [b2, a3])]),
        Case("half a revision", false, [created, response(2, [a2]), response(3, [a3])]),
        Case("a revision in two responses", false, [created, response(2, [a2]), response(2, [b2]), response(3, [a3])]),
        Case("the end is missing", false, [created, response(2, [a2, b2])]),
        Case("something is missing", false, [created, response(3, [a3])]),
        Case("twice", false, [created, response(2, [a2, b2]), response(3, [a2, b2, a3])]),
        Case("out of order", false, [created, response(3, [a3]), response(3, [a2, b2])]),
        Case("another order within a revision", false, [created, response(3, [b2, a2, a3])]),
        Case("before `created`", false, [response(2, [a2, b2]), created, response(3, [a3])]),
        Case("progress behind the events", true, [created, response(3, [a2, b2, a3]), response(3)]),
        Case("progress ahead", false, [created, response(2, [a2, b2]), response(3), response(3, [a3])]),
        Case("another value", false, [created, response(3, [a2, event(2, "b", "2"), a3])]),
        Case("what nobody wrote", false, [created, response(4, [a2, b2, a3, event(4, "a", "9")])]),
        Case("cancelled by a compaction", true, [created, response(0, compacted: 3)]),
        Case("cancelled without need", false, [created, response(2, [a2, b2]), response(0, compacted: 3)]),
    ]

    @Test(arguments: cases) func judges(example: Case) {
        var checker = WatchChecker()
        checker.write([ObservedChange("a", "1"), ObservedChange("b", "1")], at: 2)
        checker.write([ObservedChange("a", nil)], at: 3)
        checker.mayHaveWritten([ObservedChange("a", "3")])
        var trace = WatchTrace("watch", ObservedSubject("a", to: "c"), from: 1)
        for response in example.responses { trace.receive(response) }
        let violation = checker.violation(of: [trace], through: 3)
        #expect((violation == nil) == example.isRight, "\(violation?.description ?? "nothing found")")
    }

    /// A write without a response may have happened while nobody watched: then it shows only as a previous value.
    @Test func previousValuesOfUnseenWrites() {
        var checker = WatchChecker()
        checker.write([ObservedChange("a", "1")], at: 2)
        checker.mayHaveWritten([ObservedChange("a", "2")])
        checker.write([ObservedChange("a", "3")], at: 4)
        func violation(previous: String?) -> WatchChecker.Violation? {
            var subject = ObservedSubject("a")
            subject.hasPrevious = true
            var trace = WatchTrace("w", subject, from: 4)
            trace.receive(Self.response(3, created: true))
            let change = ObservedChange("a", "3")
            trace.receive(Self.response(4, [ObservedEvent(revision: 4, change: change, previous: previous)]))
            return checker.violation(of: [trace], through: 4)
        }
        #expect(violation(previous: "1") == nil && violation(previous: "2") == nil)
        #expect(violation(previous: "9") != nil && violation(previous: nil) != nil)
    }

    /// Values tell writes apart, and deletions do not.
    @Test func aDeletionBelongsToTheWriteThatExplainsIt() {
        func violation(_ doubtful: [[ObservedChange]]) -> WatchChecker.Violation? {
            var checker = WatchChecker()
            for changes in doubtful { checker.mayHaveWritten(changes) }
            var trace = WatchTrace("w", ObservedSubject("a", to: "c"), from: 1)
            trace.receive(Self.response(1, created: true))
            trace.receive(Self.response(2, [Self.event(2, "b", nil)]))
            return checker.violation(of: [trace], through: 2)
        }
        let (both, alone) = ([ObservedChange("a", "1"), ObservedChange("b", nil)], [ObservedChange("b", nil)])
        #expect(violation([both, alone]) == nil && violation([both]) != nil)
    }
}
