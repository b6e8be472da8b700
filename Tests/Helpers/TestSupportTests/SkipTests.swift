import Foundation
import TestSupport
import Testing

/// Each test runs itself again in another process, where it skips, and reads what Swift Testing reports there.
@Suite(.needsOwnProcess) struct SkipTests {
    private let isInner: Bool = ProcessInfo.processInfo.environment["MARTLET_INNER_TEST"] != nil

    private func innerOutput(of function: String = #function) async throws -> String {
        let name = function.prefix { $0 != "(" }
        let result = try await Subprocess.run(
            CommandLine.arguments[0], ["--testing-library", "swift-testing", "--filter", "SkipTests/\(name)"],
            environment: ["MARTLET_INNER_TEST": "1"])
        #expect(result.status == 0, "\(result.errorText)")
        return result.text + result.errorText
    }

    @Test func aMissingProgramCancelsTheTest() async throws {
        if isInner { return #expect(Programs.etcd(minor: 99, for: "a trial") == nil) }
        let output = try await innerOutput()
        #expect(output.contains("skipped: a trial (no etcd 3.99;"))
        #expect(output.contains(#/Test \w+\(\) was cancelled after [\d.]+ seconds: "a trial \(no etcd 3\.99;/#))
    }

    @Test func aTestGoesOnWithoutAPart() async throws {
        if isInner {
            return #expect(Skip.partWithout(Programs.etcd(minor: 99, for: "a part")) == nil && !Task.isCancelled)
        }
        let output = try await innerOutput()
        #expect(output.contains("skipped: a part (no etcd 3.99;"))
        #expect(output.contains(#/Test \w+\(\) passed after [\d.]+ seconds with 1 warning/#))
    }

    @Test(arguments: [true, false]) func aSkippedCaseLeavesAWarningAndTheOtherCases(skips: Bool) async throws {
        if isInner {
            if skips { Skip.test("a case (it asks for that)") }
            return #expect(Task.isCancelled == skips)
        }
        #expect(try await innerOutput().contains(#/2 test cases passed after [\d.]+ seconds with 1 warning/#))
    }
}
