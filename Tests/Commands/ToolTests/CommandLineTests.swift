import Foundation
import TestSupport
import Testing

/// `martletctl` beside etcdctl: the lines of `Tests/Systems/Clients/etcdctl-lines.txt`, and longer runs.
@Suite(.needsOwnProcess) struct CommandLineTests {
    /// What differs from run to run: leases, members that are added, times, sizes and positions in the log.
    private static let changing: [(String, String)] = [
        (#"\b[0-9a-f]{13,16}\b"#, "ID"), (#"\b[0-9]{17,20}\b"#, "ID"), (#"Member +ID"#, "Member ID"),
        (#"[0-9.]+(µs|ms|s)\b"#, "TIME"), (#"[0-9.]+ kB|[0-9]+%"#, "SIZE"),
        (#"("ttl":|"TTL" : |"(?i:dbSize\w*|raft\w*Index)" ?: ?)[0-9]+"#, "$1N"),
        (#"[0-9]+(, | │ )[0-9]+(, ,| │ │)"#, "N"),
    ]

    private static let prelude = """
        ctl() { "$CTL" "$@"; }
        # Giving up names the program, so that the two outputs differ; also from within a pipeline.
        exec 3>&1
        eventually() {
            local end=$((SECONDS + \(patience.components.seconds)))
            until "$@"; do
                ((SECONDS < end)) || { echo "$CTL: never $*" >&3; return; }
                sleep 0.05
            done
        }
        # Whether no thread of a process runs or waits for a processor.
        is_idle() { ! grep -qs '^State:.[RD]' /proc/$1/task/*/status; }
        seen() { eventually grep -qs "$1" "$SCRATCH/watch"; sleep 0.5; }
        # Ends the program when it is idle, at least a second after its first output, or after the command in READY has
        # succeeded.
        until_quiet() {
            local output=$SCRATCH/output
            "$CTL" "$@" >"$output" &
            local pid=$!
            eventually eval "${READY:-test -s $output}"
            sleep 1
            eventually is_idle $pid
            kill $pid
            wait $pid
            show "$output"
        }
        # Prints and removes a file, and keeps the last exit code.
        show() { local code=$?; cat "$1"; rm "$1"; return $code; }

        """

    /// The output of each line with its exit code.
    private func run(_ lines: [Substring], _ ctl: String, _ server: ServerProgram, _ options: TestServer.Options)
        async throws -> [String]
    {
        let scratch = options.dataDirectory + "-scratch"
        try FileManager.default.createDirectory(atPath: scratch, withIntermediateDirectories: true)
        defer { for path in [scratch, options.dataDirectory] { try? FileManager.default.removeItem(atPath: path) } }
        let server = try await TestServer.start(server, options)
        let script = Self.prelude + lines.map { "\($0.trimmingPrefix("37 "))\necho \"exit $? <<end>>\"\n" }.joined()
        let result = try await Subprocess.run(
            "/bin/bash", ["-c", script],
            environment: ["CTL": ctl, "ETCDCTL_ENDPOINTS": server.endpoint, "SCRATCH": scratch],
            timeout: patience * 5)
        await server.stop()
        let text = Self.changing.reduce(result.text) {
            $0.replacingOccurrences(of: $1.0, with: $1.1, options: .regularExpression)
        }
        // etcdctl's prompts go to standard output, and ours do not.
        return text.replacing(/(Password( of \w+)?|Type password of \w+ again for confirmation): \n/, with: "")
            .components(separatedBy: "<<end>>\n")
    }

    private func compare(with etcdctl: String, on server: ServerProgram, isNew: Bool) async throws {
        let lines = try String(
            contentsOfFile: PackageFiles.root + "/Tests/Systems/Clients/etcdctl-lines.txt", encoding: .utf8
        )
        .split(separator: "\n").filter { !$0.hasPrefix("#") && (isNew || !$0.hasPrefix("37 ")) }
        try await withDirectory { directory in
            // The same addresses give the same IDs.
            let options = TestServer.Options(dataDirectory: directory + "/data", arguments: ["--bcrypt-cost=4"])
            let theirs = try await run(lines, etcdctl, server, options)
            let ours = try await run(lines, tool("martletctl"), server, options)
            try #require(lines.count > 200 && ours.count == lines.count + 1 && theirs.count == ours.count)
            #expect(ours.count { $0.hasSuffix("exit 0 ") } > 100)
            for (index, line) in lines.enumerated() where ours[index] != theirs[index] {
                Issue.record("\(line)\nmartletctl: \(ours[index])\netcdctl:    \(theirs[index])")
            }
        }
    }

    @Test func printsWhatEtcdctl35Prints() async throws {
        guard let etcdctl = Programs.etcdctl("3.5", for: "martletctl"), let server = Programs.martlet(for: "martletctl")
        else { return }
        try await compare(with: etcdctl, on: server, isNew: false)
    }

    @Test(arguments: [true, false]) func printsWhatEtcdctl37Prints(onMartlet: Bool) async throws {
        guard let etcd = Programs.etcd37(for: "martletctl"), let martlet = Programs.martlet(for: "martletctl") else {
            return
        }
        try await compare(with: etcd.path + "ctl", on: onMartlet ? martlet : etcd, isNew: true)
    }

    @Test func aStatusNamesItsTermOnce() async throws {
        try await RunningMember.with { member in
            let status = try await member.ctl("endpoint status -w fields").succeeded()
            #expect(status.ranges(of: "RaftTerm").count == 1)
        }
    }
}

@Suite(.needsOwnProcess) struct LockCommandTests {
    @Test func excludesEtcdctl() async throws {
        guard let etcdctl = Programs.etcdctl("3.5", for: "locks"), let martlet = Programs.martlet(for: "locks") else {
            return
        }
        try await withDirectory { directory in
            let server = try await TestServer.start(martlet, .init(dataDirectory: directory + "/data"))
            let script = "echo $ETCD_LOCK_REV >>\(directory)/log; sleep 0.05; echo 0 >>\(directory)/log"
            try await withThrowingTaskGroup { group in
                for number in 0..<8 {
                    let ctl = EtcdCtl(path: number % 2 == 0 ? etcdctl : tool("martletctl"), endpoint: server.endpoint)
                    group.addTask { try await ctl.run(["lock", "name", "--", "sh", "-c", script]).succeeded() }
                }
                try await group.waitForAll()
            }
            let log = String(decoding: try contents(directory + "/log"), as: UTF8.self).split(separator: "\n")
                .compactMap { Int($0) }
            let revisions = log.filter { $0 > 0 }
            #expect(
                log == revisions.flatMap { [$0, 0] } && revisions == revisions.sorted() && Set(revisions).count == 8)
        }
    }

    @Test func aSignalDoesNotReleaseTheLockOfAProgram() async throws {
        guard let martlet = Programs.martlet(for: "locks") else { return }
        try await withServer(martlet) { server in
            let ctl = EtcdCtl(path: tool("martletctl"), endpoint: server.endpoint)
            let get = "\(ctl.path) --endpoints \(server.endpoint) get $ETCD_LOCK_KEY"
            let result = try await ctl.run(["lock", "name", "--", "sh", "-c", "kill $PPID; sleep 1; \(get)"])
            #expect(try result.succeeded().hasPrefix("name/"))
        }
    }

    @Test func endsTheProgramWhenTheLockIsLost() async throws {
        guard let martlet = Programs.martlet(for: "locks") else { return }
        try await withServer(martlet) { server in
            let ctl = EtcdCtl(path: tool("martletctl"), endpoint: server.endpoint)
            let script = "\(ctl.path) --endpoints \(server.endpoint) del $ETCD_LOCK_KEY; exec sleep 1000"
            let result = try await ctl.run(["lock", "name", "--", "sh", "-c", script])
            #expect(result.status == 1 && result.errorText.contains("has been deleted"))
        }
    }
}
