internal import ArgumentParser
internal import FoundationEssentials
internal import MartletClient
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import SwiftProtobuf

struct CheckCommands: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "check", abstract: "Puts load on the cluster, and judges it.",
        subcommands: [Perf.self, Datascale.self])

    struct Load: ParsableArguments {
        @Option(help: "s, m, l or xl.") var load: String = "s"
        @Flag(help: "Compacts the whole history afterwards.") var autoCompact: Bool = false
        @Flag(help: "Defragments the endpoints afterwards.") var autoDefrag: Bool = false

        fileprivate func chosen(_ numbers: [Int]) throws -> Int {
            guard
                let size = [["s", "small"], ["m", "medium"], ["l", "large"], ["xl", "xLarge"]].firstIndex(where: {
                    $0.contains(load)
                })
            else { throw CommandFailure(.unsupported, "unknown load option \(load); use s, m, l or xl") }
            return numbers[size]
        }

        fileprivate var writers: Int { get throws { try chosen([50, 200, 500, 1000]) } }

        /// Puts keys under a prefix that must be empty, calls `measure`, and then deletes the keys, even after a
        /// signal.
        /// - Parameter due: returns the start time of the put with the given number, or nil to stop.
        fileprivate func run(
            _ session: Session, under prefix: Bytes, keyBytes: Int, valueBytes: Int,
            due: @escaping @Sendable (Int) -> ContinuousClock.Instant?, measure: () async -> Void = {}
        ) async throws -> (seconds: [Double], errors: [String: Int]) {
            let client: EtcdClient = try session.client.namespaced(ByteString(bytes: prefix.bytes))
            guard try await client.page(.all, limit: 0).count == 0 else {
                throw CommandFailure(
                    .invalidInput, "prefix \(GoString.quote(prefix.bytes)) has keys; delete them, or name another")
            }
            let writers = try writers
            let begun = Shared(0)
            let outcome: Shared<(seconds: [Double], errors: [String: Int])> = Shared(([], [:]))
            let value: ByteString = ByteString(bytes: repeatElement(0, count: valueBytes))
            let isWhole: Bool = try await untilSignal {
                await withDiscardingTaskGroup { group in
                    for _ in 0..<writers {
                        group.addTask {
                            while let time = due(
                                begun.change {
                                    $0 += 1
                                    return $0 - 1
                                }), (try? await Task.sleep(until: time)) != nil
                            {
                                let key: [UInt8] =
                                    (0..<8).map { _ in .random(in: 0...255) } + repeatElement(0, count: keyBytes - 8)
                                let start: ContinuousClock.Instant = .now
                                do {
                                    // The put runs in its own task so that it is not cancelled. A cancelled put could
                                    // still be applied after the keys are deleted.
                                    _ = try await Task { try await client.put(ByteString(bytes: key), value) }.value
                                    outcome.change { $0.seconds.append((.now - start) / .seconds(1)) }
                                } catch {
                                    outcome.change { $0.errors["\(error)", default: 0] += 1 }
                                }
                            }
                        }
                    }
                }
                return !Task.isCancelled
            }
            await measure()
            try await cleanUp(client.withTimeout(.seconds(30)))
            guard isWhole else { throw CommandFailure(.failed, "interrupted") }
            if !outcome.value.errors.isEmpty { Terminal.print("FAIL: too many errors") }
            for (error, count) in outcome.value.errors.sorted(by: <) {
                Terminal.print("FAIL: ERROR(\(error)) -> \(count)")
            }
            return outcome.value
        }

        private func cleanUp(_ client: EtcdClient) async throws {
            try await client.delete(.all)
            if autoCompact {
                let revision: Int64 = try await client.page(.all, limit: 0).revision
                Terminal.print("Compacting with revision \(revision)")
                let _: Etcdserverpb_CompactionResponse = try await client.call(
                    "KV/Compact",
                    Etcdserverpb_CompactionRequest.with {
                        $0.revision = revision
                        $0.physical = true
                    },
                    as: .change)
                Terminal.print("Compacted with revision \(revision)")
            }
            for (endpoint, client) in client.eachEndpoint where autoDefrag {
                Terminal.print("Defragmenting \"\(endpoint)\"")
                try await client.defragment()
                Terminal.print("Defragmented \"\(endpoint)\"")
            }
        }
    }

    struct Perf: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "check perf", "Writes 150, 1,000, 8,000 or 15,000 keys a second for a minute.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @OptionGroup var load: Load
        @Option(help: "Where the keys go.") var prefix: Bytes = Bytes(argument: "/etcdctl-check-perf/")

        func run(_ session: Session) async throws {
            let rate: Int = try load.chosen([150, 1000, 8000, 15_000])
            let start: ContinuousClock.Instant = .now
            var took: Duration = .zero
            let (seconds, errors): ([Double], [String: Int]) = try await load.run(
                session, under: prefix, keyBytes: 256, valueBytes: 1024
            ) {
                $0 < 60 * rate && .now < start + .seconds(60) ? start + .seconds($0) / rate : nil
            } measure: {
                took = .now - start
            }
            let count: Double = Double(max(seconds.count, 1))
            let mean = seconds.reduce(0, +) / count
            let slowest = seconds.max() ?? 0
            let deviation: Double = (seconds.reduce(0) { $0 + ($1 - mean) * ($1 - mean) } / count).squareRoot()
            let elapsed: Double = took / Duration.seconds(1)
            let reached: Double = Double(seconds.count) / elapsed
            let verdicts: [(isGood: Bool, good: String, bad: String, figure: String)] = [
                (
                    reached > 0.9 * Double(rate), "Throughput is", "FAIL: Throughput too low:",
                    "\(Int(reached) + 1) writes/s"
                ),
                (slowest <= 0.5, "Slowest request took", "Slowest request took too long:", decimal(slowest, 6) + "s"),
                (deviation <= 0.1, "Stddev is", "Stddev too high:", decimal(deviation, 6) + "s"),
            ]
            for verdict in verdicts {
                Terminal.print("\(verdict.isGood ? "PASS: " + verdict.good : verdict.bad) \(verdict.figure)")
            }
            let passes: Bool = errors.isEmpty && verdicts.allSatisfy(\.isGood)
            Terminal.print(passes ? "PASS" : "FAIL")
            if !passes { throw CommandFailure(status: 1) }
        }
    }

    struct Datascale: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "check datascale",
            "Writes 10,000 to 3 million keys of 1 KiB, and prints the first endpoint's growth in memory.")

        @OptionGroup(visibility: .hidden) var globals: Globals
        @OptionGroup var load: Load
        @Option(help: "Where the keys go.") var prefix: Bytes = Bytes(argument: "/etcdctl-check-datascale/")

        func run(_ session: Session) async throws {
            let count: Int = try load.chosen([10_000, 100_000, 1_000_000, 3_000_000])
            let settings: EtcdClient.Configuration = try session.settings
            func failure(_ when: String) -> CommandFailure {
                Terminal.print("FAIL: Could not read process_resident_memory_bytes \(when) the put operations.")
                return CommandFailure(status: 1)
            }
            guard let before = await residentBytes(settings) else { throw failure("before") }
            Terminal.print(
                "Start data scale check for work load [\(count) key-value pairs, 1024 bytes per key-value, \(try load.writers) concurrent clients]."
            )
            var after: Double?
            let errors: [String: Int] = try await load.run(session, under: prefix, keyBytes: 512, valueBytes: 512) {
                $0 < count ? .now : nil
            } measure: {
                after = await residentBytes(settings)
            }.errors
            guard let after else { throw failure("after") }
            guard errors.isEmpty else { throw CommandFailure(status: 1) }
            Terminal.print("PASS: Approximate system memory used : \(decimal((after - before) / 1_048_576, 2)) MB.")
        }
    }
}

private func decimal(_ value: Double, _ places: Int) -> String {
    let unit: Int = (0..<places).reduce(1) { unit, _ in unit * 10 }
    let scaled: Int = Int((abs(value) * Double(unit)).rounded())
    return "\(value < 0 ? "-" : "")\(scaled / unit).\(String(unit + scaled % unit).dropFirst())"
}
