import Foundation
import MartletEtcdProto
import TestSupport

/// Runs sessions at two servers in lockstep and compares the responses and events of each step.
struct SessionComparison: Sendable {
    /// Returns the next step, given the reference server's result of the previous one; nil at the end.
    typealias Steps = (_ previous: SessionObservation?) -> SessionStep?

    /// The first step at which the subject's result is not the expected one.
    struct Difference: Sendable {
        /// All steps of the session up to that one.
        var steps: [SessionStep]
        /// The store's revision after each step but the last.
        var revisions: [Int64]
        var expected: String
        var got: String

        private static let longestText = 4_000

        /// The steps without a range of them, which is replaced by puts so that later revisions stay the same.
        func leavingOut(_ range: Range<Int>) -> [SessionStep] {
            var steps = steps
            steps.replaceSubrange(range, with: [.advance(revision: revisions[range.upperBound - 1])])
            // The last one of adjacent fillers is enough.
            return steps.indices.filter { !(steps[$0].isFiller && steps[min($0 + 1, steps.count - 1)].isFiller) }.map {
                steps[$0]
            }
        }

        /// The last step with both results.
        var text: String {
            """
            \(steps.last?.text ?? "")
            expected:
            \(expected.prefix(Self.longestText))
            got:
            \(got.prefix(Self.longestText))
            """
        }

        /// All steps, with both results of the last one.
        var allText: String { steps.dropLast().map { $0.text + "\n" }.joined() + text }
    }

    var reference: ServerProgram
    var subject: ServerProgram
    /// The version of etcd whose known differences from Martlet are expected; nil for two servers of one program.
    var version: OddRequestGenerator.EtcdVersion? = .v35
    /// Replaces steps for the subject only, to test the comparison itself. Steps are numbered from 1.
    var alteration: (@Sendable (_ number: Int, SessionStep) -> SessionStep)?
    /// Shortens the wait for events that the reference has delivered and the subject has not.
    var expectsDifference = false

    /// Durability is not tested here.
    private static let arguments = ["--unsafe-no-fsync"]

    /// Runs a session at new servers up to its end or the first difference.
    func run(_ next: Steps) async throws -> Difference? {
        try await withServer(reference, arguments: Self.arguments) { referenceServer in
            try await withServer(subject, arguments: Self.arguments) { subjectServer in
                let first = try await SessionClient(referenceServer)
                let second = try await SessionClient(subjectServer)
                if version != nil { try await first.recordHistory() }
                var session = Session(comparison: self, reference: first, subject: second)
                let difference = try await session.run(next)
                await first.close()
                await second.close()
                guard var difference else { return nil }
                for (server, program) in [(referenceServer, reference), (subjectServer, subject)]
                where !server.isRunning {
                    difference.got += "\n\(program) ended:\n\(server.lastLines(20))"
                }
                return difference
            }
        }
    }

    /// Removes steps that are not needed to reproduce a difference: all, halves, quarters and so on.
    /// - Returns: the shortest session found within the time limit; nil if the difference cannot be reproduced.
    func shorten(_ difference: Difference, within limit: Duration) async throws -> Difference? {
        let deadline = ContinuousClock.now + limit
        guard var shortest = try await run(Self.fixed(difference.steps)) else { return nil }
        var length = shortest.steps.count - 1
        while length > 0 {
            var start = 0
            while start < shortest.steps.count - 1 {
                guard ContinuousClock.now < deadline else { return shortest }
                let end = min(start + length, shortest.steps.count - 1)
                if length == 1, shortest.steps[start].isFiller {
                    start = end
                    continue
                }
                if let shorter = try await run(Self.fixed(shortest.leavingOut(start..<end))),
                    shorter.steps.last?.text == shortest.steps.last?.text
                {
                    shortest = shorter
                    start += 1
                } else {
                    start = end
                }
            }
            length /= 2
        }
        return shortest
    }

    static func fixed(_ steps: [SessionStep]) -> Steps {
        var rest = steps[...]
        return { _ in rest.popFirst() }
    }

    /// The state of one run.
    private struct Session {
        let comparison: SessionComparison
        let reference: SessionClient
        let subject: SessionClient
        var expectation = SessionExpectation()
        var revision: Int64 = 1
        /// Bounds the time between the two servers' executions of one step.
        var longestStep = Duration.zero

        mutating func run(_ next: Steps) async throws -> Difference? {
            let (reference, subject) = (reference, subject)
            var steps: [SessionStep] = []
            var revisions: [Int64] = []
            var observation: SessionObservation?
            while let step = next(observation) {
                steps.append(step)
                let altered = comparison.alteration?(steps.count, step) ?? step
                let current = revision
                let start = ContinuousClock.now
                async let first = reference.perform(step, at: current)
                async let second = subject.perform(altered, at: current)
                let (observed, answered) = await (first, second)
                longestStep = max(longestStep, start.duration(to: .now))
                let expected = await expect(observed, of: step)
                if let (wanted, got) = await compare(answered, with: expected) {
                    return Difference(steps: steps, revisions: revisions, expected: wanted, got: got)
                }
                observation = observed
                revision = observed.revision
                revisions.append(revision)
            }
            return nil
        }

        /// The result that the subject has to have, given that of the reference.
        private mutating func expect(_ observed: SessionObservation, of step: SessionStep) async -> SessionObservation {
            guard let version = comparison.version else { return observed }
            var expected = observed
            expected.streams = expectation.adjust(
                observed.streams, of: step, at: revision, await reference.takeHistory())
            expected.answers = observed.answers.map(expectation.adjust)
            guard case .call(.kv(let request)) = step, case .kv(let answer)? = observed.answers.first else {
                return expected
            }
            if version == .v35 {
                expected.answers[0] = .kv(KnownDifference.expectation(for: request, reference: answer))
            }
            if case .compact(let compaction) = request, case .compact = answer {
                expectation.compact(compaction.revision)
            }
            return expected
        }

        /// - Returns: both results as text if they differ.
        private func compare(
            _ answered: SessionObservation, with expected: SessionObservation
        ) async -> (expected: String, got: String)? {
            let wanted = await expected.text(reference.leases)
            var answered = answered
            for (index, answer) in expected.answers.enumerated() where index < answered.answers.count {
                answered.answers[index].alignTimeToLive(with: answer, tolerance: .seconds(2) + longestStep * 2)
                if comparison.version == .v37 { answered.answers[index].alignFirstFault(with: answer) }
            }
            let deadline = ContinuousClock.now + (comparison.expectsDifference ? .seconds(2) : patience)
            while true {
                let got = await answered.text(subject.leases)
                let hasFailed =
                    expected.failure != nil || answered.failure != nil
                    || answered.streams.values.contains { !$0.faults.isEmpty }
                if got == wanted, !hasFailed { return nil }
                if hasFailed || ContinuousClock.now > deadline { return (wanted, got) }
                // Events of other watches may arrive after the fence's.
                try? await Task.sleep(for: .milliseconds(10))
                for (stream, record) in await subject.takeRecords() {
                    answered.streams[stream, default: StreamRecord()].append(record)
                }
            }
        }
    }
}

extension SessionObservation {
    /// The form for comparisons.
    fileprivate func text(_ leases: LeaseIDMap) -> String {
        let records = streams.sorted { $0.key < $1.key }.map { number, record in
            let text = record.text
            return text.isEmpty ? "" : "\nstream \(number)\n\(text)"
        }
        let failures = failure.map { ["\nfailed: \($0)"] } ?? []
        return leases.normalize((answers.map { "\nanswer\n" + $0.text } + records + failures).joined())
    }
}
