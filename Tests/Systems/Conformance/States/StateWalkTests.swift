import Foundation
import TestSupport
import Testing

/// The proxy, the gateway, the backup and the Swift client begin at a member that then enters a state of
/// docs/reference/member-states.md. All four must go on, with it or with another member.
@Suite(.serialized, .needsOwnProcess) struct StateWalkTests {
    private static let environment: [String: String] = ProcessInfo.processInfo.environment
    /// The runs mostly wait.
    private static let width: Int = 3

    /// The states of each row in the page's tables, and of each column in that for a missing leader.
    private static func rows(in page: String) -> [[String]] {
        page.split(separator: "\n\n").flatMap { paragraph -> [[String]] in
            let lines: [[String]] = paragraph.split(separator: "\n").filter { $0.hasPrefix("|") }.map { line in
                line.split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
            }
            guard let head = lines.first else { return [] }
            let cells: [String] = head[0].isEmpty ? Array(head.dropFirst()) : lines.dropFirst(2).map { $0[0] }
            return cells.map { $0.components(separatedBy: ", ") }
        }
    }

    private static func unknownStates(in page: String) -> Set<String> {
        let rows: [[String]] = rows(in: page)
        let entered: Set<String> = Set(WalkedState.allCases.map(\.rawValue))
        // No test can keep a process in these two. The table gives them the answers of a founding member.
        let alike: [String] = rows.filter { $0.contains(WalkedState.founding.rawValue) }.joined()
            .filter(["replaying", "joining"].contains)
        return Set(rows.joined()).symmetricDifference(entered).subtracting(alike)
    }

    @Test func theWalkKnowsEveryState() throws {
        let page: String = try String(
            contentsOfFile: PackageFiles.root + "/docs/reference/member-states.md", encoding: .utf8)
        #expect(Self.unknownStates(in: page) == [])
        #expect(Self.unknownStates(in: page.replacing("\n| learner |", with: "\n| new | |\n| learner |")) == ["new"])
        #expect(Self.unknownStates(in: page.replacing("replaying, founding", with: "founding")) == ["replaying"])
    }

    @Test func allFourGoOnInEveryState() async throws {
        let purpose: String = "the choice of a member"
        let hasReference: Bool = Self.environment["MARTLET_ETCD37"]?.isEmpty == false
        guard let martlet = Programs.martlet(for: purpose),
            let etcd = hasReference ? Programs.etcd37(for: purpose) : Programs.etcd35(for: purpose)
        else { return }
        func run(_ state: WalkedState, _ sick: ServerProgram, _ others: ServerProgram, hasUsers: Bool) -> StateRun {
            StateRun(state: state, programs: [sick, others, others], hasUsers: hasUsers, martlet: martlet.path)
        }
        var runs: [StateRun] = [
            run(.logStalled, etcd, etcd, hasUsers: true), run(.cutOff, etcd, martlet, hasUsers: false),
        ]
        runs += WalkedState.allCases.map { run($0, martlet, martlet, hasUsers: $0 == .cutOff) }
        if Self.environment["MARTLET_SOAK"] != nil {
            runs += WalkedState.allCases.map { run($0, martlet, martlet, hasUsers: $0 != .cutOff) }
            for (number, state) in WalkedState.allCases.filter(\.isKnownToEtcd).enumerated() {
                runs += [
                    run(state, etcd, etcd, hasUsers: number % 2 == 1),
                    run(state, etcd, martlet, hasUsers: number % 2 == 0),
                    run(state, martlet, etcd, hasUsers: false),
                ]
            }
        }
        let pattern: Regex<AnyRegexOutput> = try Regex(Self.environment["STATES_ONLY"] ?? "")
        runs = runs.filter { $0.name.contains(pattern) }
        try #require(!runs.isEmpty)
        await withTaskGroup(of: Void.self) { group in
            for (number, run) in runs.enumerated() {
                if number >= Self.width { await group.next() }
                group.addTask {
                    do { try await run.run() } catch { Issue.record("\(run.name): \(error)") }
                }
            }
        }
    }
}
