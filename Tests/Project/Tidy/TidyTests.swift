import Foundation
import TestSupport
import Testing

@Suite struct TidyTests {
    /// All Swift files of ours, in order of their paths; generated ones follow their generator's style.
    static let files: [SourceText] = {
        var files: [SourceText] = []
        for folder in ["Sources", "Tests", "Benchmarks", "Examples"] {
            let base = URL(fileURLWithPath: PackageFiles.root).appendingPathComponent(folder)
            guard let names = FileManager.default.enumerator(atPath: base.path) else { continue }
            for case let name as String in names where name.hasSuffix(".swift") && !name.contains("Generated/") {
                guard let text = try? String(contentsOf: base.appendingPathComponent(name), encoding: .utf8) else {
                    Issue.record("cannot read \(folder)/\(name)")
                    continue
                }
                files.append(SourceText(path: "\(folder)/\(name)", text))
            }
        }
        return files.sorted { $0.path < $1.path }
    }()

    /// All tests share this task, so that SwiftPM evaluates the manifest once.
    static let graph: Task<PackageGraph, any Error> = Task { try await PackageGraph.load() }

    static func expectNone(_ findings: [Finding]) {
        for finding in findings { Issue.record(Comment(rawValue: finding.description)) }
    }

    @Test func filesAreFound() {
        #expect(Self.files.count > 40)
        #expect(Self.files.contains { $0.path == "Sources/Support/Base/CRC32C.swift" })
    }

    @Test func importsKeepToTheLayers() async throws {
        let rules = LayerRules(graph: try await Self.graph.value)
        Self.expectNone(Self.files.flatMap(rules.importFindings))
    }

    @Test func dependenciesKeepToTheLayers() async throws {
        let rules = LayerRules(graph: try await Self.graph.value)
        Self.expectNone(rules.graphFindings())
    }

    @Test func codeKeepsToTheStyle() {
        Self.expectNone(Self.files.flatMap(CodeRules.findings))
        Self.expectNone(CodeRules.unsafeFileCounts(Self.files))
    }

    /// `HTTP2/ServerConnection` stands for a file of that module, whose name may go on behind it.
    @Test func filesNamedInTheArchitectureExist() throws {
        let root = PackageFiles.root
        let text = try String(contentsOfFile: "\(root)/ARCHITECTURE.md", encoding: .utf8)
        let modules = Set(Self.files.map(\.target))
        let named = text.matches(of: /`([A-Za-z0-9]+)\/([A-Za-z0-9+\/]+)[`.]/).filter {
            modules.contains(String($0.output.1))
        }
        #expect(named.count > 20)
        for match in named {
            let start = match.output.2.split(separator: "/").last ?? ""
            let exists = Self.files.contains {
                $0.target == match.output.1 && $0.path.contains("/\(start)")
            }
            #expect(exists, "\(match.output.0)")
        }
    }

    @Test func scriptsAndDocumentsNameNoMachine() throws {
        let root = URL(fileURLWithPath: PackageFiles.root)
        var paths = ["Makefile", "Package.swift", ".ci/run", ".ci/peers", ".ci/clients"]
        for name in try FileManager.default.contentsOfDirectory(atPath: root.path) where name.hasSuffix(".md") {
            paths.append(name)
        }
        for folder in ["docs", "proto", "Benchmarks"] {
            for case let name as String in FileManager.default.enumerator(atPath: "\(root.path)/\(folder)") ?? .init() {
                if [".md", ".proto", ".sh"].contains(where: name.hasSuffix) { paths.append("\(folder)/\(name)") }
            }
        }
        for path in paths.sorted() {
            let text = try String(contentsOf: root.appendingPathComponent(path), encoding: .utf8)
            for (number, line) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated() {
                guard let machine = CodeRules.machinePath(String(line)) else { continue }
                Issue.record("\(path):\(number + 1): a path of one machine: \(machine)")
            }
        }
    }

    // MARK: - The rules find what they are for

    struct Violation: Sendable, CustomTestStringConvertible {
        var path: String
        var code: String
        /// Part of the finding's message; nil if there must be none.
        var expected: String?
        var testDescription: String { "\(path): \(code)" }
    }

    static let violations: [Violation] = [
        Violation(
            path: "Sources/Raft/RaftCore/A.swift", code: "internal import Foundation", expected: "may not import"),
        Violation(
            path: "Sources/Storage/Bolt/A.swift", code: "public import struct NIOCore.ByteBuffer", expected: "NIOCore"),
        Violation(path: "Sources/Storage/WAL/A.swift", code: "import Glibc", expected: "Glibc"),
        Violation(path: "Sources/Storage/WAL/A.swift", code: "public import Platform", expected: nil),
        Violation(path: "Sources/Storage/MVCC/A.swift", code: "import MartletBolt", expected: "no such dependency"),
        Violation(path: "Sources/Storage/MVCC/A.swift", code: "import Synchronization", expected: "no locks"),
        Violation(path: "Sources/Storage/WAL/A.swift", code: "import Synchronization", expected: nil),
        Violation(path: "Sources/Commands/martlet/A.swift", code: "import Foundation", expected: "may not import"),
        Violation(path: "Sources/Commands/martlet/A.swift", code: "import FoundationEssentials", expected: nil),
        Violation(path: "Sources/Client/MartletClient/A.swift", code: "import MartletPOSIX", expected: nil),
        Violation(path: "Sources/Storage/WALTools/A.swift", code: "let a = 1", expected: "no target"),
        Violation(
            path: "Sources/Member/Apply/A.swift", code: "let now = ContinuousClock.now", expected: "which is pure"),
        Violation(path: "Sources/Member/Apply/A.swift", code: "// no ContinuousClock here", expected: nil),
        Violation(path: "Sources/Member/Apply/A.swift", code: "let text = \"Task { }\"", expected: nil),
        Violation(path: "Sources/Storage/MVCC/A.swift", code: "let p: UnsafeRawPointer", expected: "outside the files"),
        Violation(path: "Sources/Network/HTTP2/A.swift", code: "let p: UnsafeRawPointer", expected: "without a"),
        Violation(
            path: "Sources/Network/HTTP2/A.swift", code: "// SAFETY: ours.\nlet p: UnsafeRawPointer", expected: nil),
        Violation(
            path: "Sources/Storage/WAL/A.swift", code: "final class A: @unchecked Sendable {}", expected: "without a"),
        Violation(path: "Sources/Storage/WAL/A.swift", code: "fatalError()", expected: "fatalError"),
        Violation(path: "Sources/Storage/WAL/A.swift", code: "add { (i, try await a()) }", expected: "returned tuple"),
        Violation(path: "Sources/Storage/WAL/A.swift", code: "return (i, Task { await a() })", expected: nil),
        Violation(path: "Sources/Storage/WAL/A.swift", code: "let a = try! b()", expected: "try!"),
        Violation(path: "Sources/Storage/WAL/A.swift", code: "let text = \"try! again\"", expected: nil),
        Violation(
            path: "Sources/Storage/WAL/A.swift", code: "let text = \"\"\"\n  as! fatalError(\n  \"\"\"", expected: nil),
        Violation(path: "Sources/Storage/WAL/A.swift", code: "/* as! */ let a = #\"try!\"#", expected: nil),
        Violation(path: "Sources/Storage/WAL/A.swift", code: "// TO" + "DO: later", expected: "TO" + "DO"),
        Violation(path: "Tests/G/ATests/A.swift", code: "@Suite struct A { let a: TestServer }", expected: "lacks"),
        Violation(
            path: "Tests/G/ATests/A.swift", code: "@Suite(.needsOwnProcess) struct A { let a: TestServer }",
            expected: nil),
        Violation(path: "Tests/G/ATests/A.swift", code: "@testable import WAL", expected: "@testable"),
        Violation(path: "Tests/G/ATests/A.swift", code: "let path = \"/ho" + "me/me\"", expected: "one machine"),
        Violation(path: "Tests/G/ATests/A.swift", code: "let path = \"docs/ho" + "me/me\"", expected: nil),
        Violation(
            path: "Tests/G/ATests/A.swift", code: "let a = " + String(repeating: "1", count: 120), expected: "columns"),
        Violation(
            path: "Tests/G/ATests/A.swift", code: "let a = \"" + String(repeating: "1", count: 120) + "\"",
            expected: nil),
    ]

    @Test(arguments: violations) func ruleFinds(violation: Violation) async throws {
        let rules = LayerRules(graph: try await Self.graph.value)
        let file = SourceText(path: violation.path, violation.code)
        let messages = (rules.importFindings(file) + CodeRules.findings(file)).map(\.message)
        if let expected = violation.expected {
            #expect(messages.contains { $0.contains(expected) }, "found \(messages)")
        } else {
            #expect(messages.isEmpty)
        }
    }

    /// A dependency that a control adds to the real graph, and the finding that it must cause.
    struct ForbiddenDependency: Sendable, CustomTestStringConvertible {
        var target: String
        var dependency: String
        var package: String?
        /// The finding's message contains this text.
        var expected: String
        var testDescription: String { "\(target) on \(dependency)" }

        init(_ target: String, on dependency: String, of package: String? = nil, _ expected: String) {
            self.target = target
            self.dependency = dependency
            self.package = package
            self.expected = expected
        }
    }

    static let forbiddenDependencies: [ForbiddenDependency] = [
        ForbiddenDependency("MartletWAL", on: "MartletBolt", "does not stand above it"),
        ForbiddenDependency("MartletApply", on: "MartletWAL", "MartletApply is pure"),
        ForbiddenDependency("MartletApply", on: "Logging", of: "swift-log", "MartletApply is pure"),
        ForbiddenDependency("RaftCore", on: "Platform", "RaftCore may not link Platform"),
        ForbiddenDependency("Base", on: "Logging", of: "swift-log", "RaftCore may not link Logging"),
        ForbiddenDependency("Simulation", on: "RaftCore", "Simulation may not link RaftCore"),
        ForbiddenDependency("Checkers", on: "MartletMVCC", "Checkers may not link MartletMVCC"),
        ForbiddenDependency("MartletBolt", on: "Crypto", of: "swift-crypto", "MartletMVCC may not link Crypto"),
        ForbiddenDependency("MartletWAL", on: "MartletPOSIX", "MartletMemberRuntime may not link MartletPOSIX"),
        ForbiddenDependency("MartletWAL", on: "NIOCore", of: "swift-nio", "MartletMemberRuntime may not link NIOCore"),
        ForbiddenDependency(
            "MartletOTLP", on: "NIOHTTP2", of: "swift-nio-http2", "MartletServer may not link NIOHTTP2"),
        ForbiddenDependency("martlet", on: "MartletServer", "martlet may not link ServiceLifecycle"),
        ForbiddenDependency("martlet", on: "MartletOperations", "martlet may not link MartletOperations"),
        ForbiddenDependency("MartletTLSCore", on: "MartletPlatformLinux", "MartletClient may not link CMartletCrypt"),
        ForbiddenDependency("martletutl", on: "PlatformSim", "martletutl may not link PlatformSim"),
        ForbiddenDependency("martletctl", on: "TestSupport", "martletctl may not link TestSupport"),
    ]

    @Test(arguments: forbiddenDependencies) func graphRuleFinds(added: ForbiddenDependency) async throws {
        var graph = try await Self.graph.value
        let index = try #require(graph.targets.firstIndex { $0.name == added.target })
        let dependency = PackageGraph.Dependency(name: added.dependency, package: added.package)
        graph.targets[index].dependencies.append(dependency)
        let messages = LayerRules(graph: graph).graphFindings().map(\.message)
        #expect(messages.contains { $0.contains(added.expected) }, "found \(messages)")
    }

    @Test func ruleAboutAMissingTargetIsFound() async throws {
        var graph = try await Self.graph.value
        graph.targets.removeAll { $0.name == "martletutl" }
        let messages = LayerRules(graph: graph).graphFindings().map(\.message)
        #expect(messages == ["the layer rules name a missing martletutl"])
    }

    @Test func oneUnsafeFileForEachModule() {
        let one = SourceText(path: "Sources/Storage/Bolt/A.swift", "let a: UnsafeRawPointer")
        let two = SourceText(path: "Sources/Storage/Bolt/B.swift", "let b: UnsafeRawPointer")
        #expect(CodeRules.unsafeFileCounts([one]).isEmpty)
        #expect(CodeRules.unsafeFileCounts([one, two]).count == 1)
    }
}
