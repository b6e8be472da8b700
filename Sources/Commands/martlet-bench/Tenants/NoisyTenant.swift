internal import ArgumentParser
internal import Foundation
internal import MartletHTTP2
internal import NIOCore
internal import NIOPosix

extension MartletBench {
    /// The process of the noisy tenant, which `tenants` starts with `launch`. It prints its ``Report`` as JSON, and
    /// exits without waiting for its open calls.
    struct NoisyTenant: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "noisy-tenant", shouldDisplay: false)

        struct Report: Codable {
            /// The time of the load, in nanoseconds of the monotonic clock, which all processes share.
            let period: ClosedRange<UInt64>
            /// What the noisy tenant has achieved, for the table.
            let summary: String
        }

        /// The time between connecting and the load, in which the quiet tenants already send.
        private static let warmUp: Duration = .seconds(1)

        @Option var phase: TenantPhase
        @Option var token: String
        @Option var port: [Int]
        @Option var seconds: Double

        /// Runs the noisy tenant in a process of a lower priority, so that it takes little processor time from the
        /// server and the quiet tenants, and returns when it has exited.
        static func launch(_ phase: TenantPhase, token: String, ports: [Int], seconds: Double) async throws -> Report {
            let program: String = try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
            let command: [String] = [
                "nice", "-n", "10", program, "noisy-tenant", "--phase=\(phase.rawValue)", "--token=\(token)",
                "--seconds=\(seconds)",
            ]
            let output: String = try await ExternalProgram.output(
                of: "/usr/bin/env", command + ports.map { "--port=\($0)" })
            guard let report = try? JSONDecoder().decode(Report.self, from: Data(output.utf8)) else {
                throw LoadFailure(description: "the noisy tenant has failed")
            }
            return report
        }

        func run() async throws {
            let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
            var connections: [GRPCClientConnection] = []
            for number in 0..<phase.connections {
                connections.append(
                    try await GRPCClientConnection.connect(
                        host: "127.0.0.1", port: port[number % port.count], group: loop
                    ).get())
            }
            try await Task.sleep(for: Self.warmUp)
            let load: NoisyLoad = NoisyLoad(try NumberedTenant(0), token: token, on: connections, seconds: seconds)
            let began: UInt64 = NIODeadline.now().uptimeNanoseconds
            let summary: String = try await load.run(phase)
            let report: Report = Report(period: began...NIODeadline.now().uptimeNanoseconds, summary: summary)
            FileHandle.standardOutput.write(try JSONEncoder().encode(report))
        }
    }
}
