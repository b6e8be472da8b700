internal import Foundation
internal import RaftTestSupport
internal import TestSupport

// Runs raft transcripts and says how many passed: `martlet-transcripts [--rewrite | --write] [folder or file]…`.
// Without a path it runs those among the optional fixtures.

var paths: [String] = []
var showsDifference = false
var writes = false
for argument in CommandLine.arguments.dropFirst() {
    switch argument {
    case "--rewrite": showsDifference = true
    case "--write": writes = true
    default: paths.append(argument)
    }
}
if paths.isEmpty {
    guard let folder = PackageFiles.optionalFixture("fixtures/raft", for: "raft transcripts") else { exit(1) }
    paths = [folder]
}
let places = paths.map { URL(fileURLWithPath: $0) }
let files = places.flatMap { $0.pathExtension == "txt" ? [$0] : RaftInteractionRunner.files(under: $0) }
if files.isEmpty {
    print("no transcripts under \(places.map(\.path).joined(separator: ", "))")
    exit(1)
}

var passed = 0
var failed = 0
for file in files {
    do {
        let result = try RaftInteractionRunner.run(file)
        if result.passed {
            passed += 1
            continue
        }
        failed += 1
        print("FAIL \(file.path): \(result.mismatches.count) commands differ")
        if showsDifference { print(result.difference) }
        if writes { try result.rewritten.write(to: file, atomically: true, encoding: .utf8) }
    } catch {
        failed += 1
        print("FAIL \(file.path): \(error)")
    }
}
print("\(passed) passed, \(failed) failed")
exit(failed == 0 || showsDifference || writes ? 0 : 1)
