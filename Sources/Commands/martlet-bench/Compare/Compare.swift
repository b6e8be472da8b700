internal import ArgumentParser
internal import Foundation

extension MartletBench {
    struct Compare: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Starts Martlet and other servers in turns, gives them the same work, and prints a table.",
            discussion: "The workloads:\n" + Workload.all.map { "  \($0.name)" }.joined(separator: "\n"))

        @Option(help: "etcd's program, or another build of Martlet. May be repeated.")
        var peer: [String] = []

        @Option(help: "Martlet's program; by default the one beside this one.")
        var server: String?

        @Option(help: "Run only the workloads whose names contain this. May be repeated.")
        var only: [String] = []

        @Flag(help: "Kubernetes' mix lists by RangeStream, as 1.37 does. The peer must be etcd 3.7 or later.")
        var streamedLists: Bool = false

        @Option(help: "Number of rounds, each with new clusters.")
        var rounds: Int = 3

        @Option(help: "Length of a measurement; those of capacity and the everyday workloads take longer.")
        var seconds: Double = 3

        @Option(help: "The load of the eleven minutes, and the start of the search for capacity. One for each server.")
        var nodes: [Int] = []

        @Option(help: "Number of keys that a cluster begins with.")
        var keys: Int = 50_000

        @Option(help: "Size of their values in bytes.")
        var valueSize: Int = 2048

        @Option(help: "Directory for the members' data. The everyday workloads count all writes to its device.")
        var data: String = FileManager.default.temporaryDirectory.path

        @Option(help: "The first of the six ports that the members listen on.")
        var port: Int = 22980

        @Option(help: "File for the figures of every round, as JSON.")
        var json: String?

        @Option(help: "File for a chart of the leads over the first peer, as SVG.")
        var chart: String?

        private var workloads: [Workload] {
            Workload.all.filter { only.isEmpty ? !$0.needsNodes : only.contains(where: $0.isNamed) }
        }

        private static func isDirectory(_ path: String) -> Bool {
            (try? URL(filePath: path).resolvingSymlinksInPath().resourceValues(forKeys: [.isDirectoryKey]))?.isDirectory
                ?? false
        }

        private var programs: [String] {
            [server ?? Bundle.main.bundleURL.appending(path: "martlet").path] + peer
        }

        func validate() throws {
            guard rounds > 0, (0.1...86400).contains(seconds) else {
                throw ValidationError("--rounds must be positive, and --seconds 0.1 to 86,400")
            }
            guard (Pages.size..<100_000_000).contains(keys), (1...(1 << 20)).contains(valueSize) else {
                throw ValidationError("--keys must be \(Pages.size) to 99,999,999, and --value-size 1 to 1,048,576")
            }
            guard (1...65530).contains(port) else { throw ValidationError("--port must be 1 to 65530") }
            let needsNodes: Bool = !nodes.isEmpty || workloads.contains(where: \.needsNodes)
            guard !needsNodes || nodes.count == programs.count, nodes.allSatisfy((200...1_000_000).contains) else {
                throw ValidationError("give --nodes once for Martlet and once for each peer, 200 to 1,000,000")
            }
            guard chart == nil || !peer.isEmpty else { throw ValidationError("--chart needs a --peer") }
            for part in only where !Workload.all.contains(where: { $0.isNamed(part) }) {
                throw ValidationError("no workload's name contains \"\(part)\"; --help lists them")
            }
            for program in programs
            where Self.isDirectory(program) || !FileManager.default.isExecutableFile(atPath: program) {
                throw ValidationError("\(program) is not the path of a program")
            }
            guard Self.isDirectory(data) else { throw ValidationError("--data \(data) is not a directory") }
            for file in [json, chart].compactMap(\.self)
            where Self.isDirectory(file)
                || !FileManager.default.isWritableFile(atPath: URL(filePath: file).deletingLastPathComponent().path)
            {
                throw ValidationError("\(file) cannot be written")
            }
        }

        func run() async throws {
            let method: String = """
                \(ProcessInfo.processInfo.activeProcessorCount) cores, shared with the load generator; medians of \
                \(rounds) rounds of \(seconds) s; \(keys) keys of \(valueSize) bytes; connections × streams.
                """
            let titles: [String] = try await Self.titles(ofPeers: peer)
            var comparison: Comparison = Comparison(servers: titles, method: method)
            var groups: [[Workload]] = []
            for workload in workloads {
                if groups.last?[0].setting != workload.setting || !workload.setting.isShared { groups.append([]) }
                groups[groups.count - 1].append(workload)
            }
            for round in 1...rounds {
                for group in groups {
                    // The order of the servers reverses each round, so that a drift in the machine's speed favours none
                    // of them.
                    for server in round % 2 == 1 ? Array(programs.indices) : programs.indices.reversed() {
                        let start: Double? =
                            comparison.last(group[0].name, unit: Capacity.unit, of: server)
                            ?? (nodes.isEmpty ? nil : Double(nodes[server]))
                        let size: Workload.Size = .init(
                            keys: keys, valueBytes: valueSize, seconds: seconds, nodes: start,
                            streamsLists: streamedLists)
                        try await measure(group, size, on: programs[server]) { sample in
                            comparison.record(sample, of: server)
                            let line: String = """
                                round \(round) of \(rounds), \(comparison.servers[server]): \(sample.name): \
                                \(Comparison.text(sample.value)) \(sample.unit)\n
                                """
                            FileHandle.standardError.write(Data(line.utf8))
                        }
                    }
                }
            }
            print("\(method)\n\n\(comparison.table)")
            if let json { try JSONEncoder().encode(comparison).write(to: URL(filePath: json)) }
            if let chart { try Data(comparison.chart.utf8).write(to: URL(filePath: chart)) }
        }

        private func measure(_ group: [Workload], _ size: Workload.Size, on program: String, _ record: (Sample) -> Void)
            async throws
        {
            let setting: Workload.Setting = group[0].setting
            let members: MemberProcesses = try await MemberProcesses(
                URL(filePath: program).path, setting, in: data, firstPort: port)
            defer { members.stop() }
            let cluster: RunningCluster = try RunningCluster(members)
            try await cluster.waitForLeader()
            if setting.isFilled { try await Workload.fill(cluster, size) }
            for workload in group {
                do {
                    for sample in try await workload.run(cluster, size) { record(sample) }
                } catch {
                    throw LoadFailure(description: "\(program), \(workload.name): \(error)")
                }
            }
        }

        /// Returns the titles of the table's columns: Martlet's, and then one for each peer's program.
        static func titles(ofPeers programs: [String]) async throws -> [String] {
            var titles: [String] = ["Martlet"]
            for program in programs { titles.append(try await title(of: program)) }
            return titles
        }

        /// Returns the column title for a server binary: a name such as "etcd 3.7.1" for etcd, and otherwise its path.
        private static func title(of program: String) async throws -> String {
            let text: String = try await ExternalProgram.output(of: program, ["--version"])
            guard text.contains("Go Version: go"), let version = text.prefixMatch(of: /etcd Version: (\S+)/) else {
                return program
            }
            return "etcd \(version.1)"
        }
    }
}
