import Foundation
import MartletClient
import TestSupport
import Testing

/// What happens to the processes below `martletctl lock NAME -- PROGRAM`.
@Suite(.needsOwnProcess) struct GuardedProgramTests {
    /// A directory with the script `work NAME`, which writes its process ID to the file NAME, and then runs until the
    /// directory is removed.
    private struct Workshop {
        let directory: String

        init(in directory: String) throws {
            self.directory = directory
            let script: String = """
                echo $$ >$1.new && mv $1.new $1
                while test -d \(directory); do sleep 0.2; done
                """
            try script.write(toFile: directory + "/work", atomically: true, encoding: .utf8)
        }

        /// Starts a holder of the lock `job`, whose program runs `script` in the directory.
        /// - Parameter prelude: commands for the shell that becomes the tool.
        func hold(_ script: String, at member: RunningMember, ttl: Int = 600, prelude: String = "") throws
            -> ChildProcess
        {
            let words: [String] = [
                tool("martletctl"), "--endpoints", member.server.endpoint,
                "--command-timeout=\(patience.components.seconds)s", "lock", "--ttl=\(ttl)", "job", "--", "sh", "-c",
                script,
            ]
            return try ChildProcess(
                "/bin/sh", ["-c", "cd \(directory); \(prelude) exec \"$@\"", "sh"] + words,
                outputPath: directory + "/log", errorPath: directory + "/log")
        }

        func text(of name: String) -> String {
            (try? String(contentsOfFile: "\(directory)/\(name)", encoding: .utf8)) ?? ""
        }

        /// Waits for a file that has a process ID.
        func process(_ name: String) async throws -> Int32 {
            try await eventually { text(of: name).hasSuffix("\n") }
            return try #require(Int32(text(of: name).dropLast()))
        }
    }

    private func withWorkshop(_ body: (Workshop, RunningMember) async throws -> Void) async throws {
        try await RunningMember.with { member in
            try await withDirectory { try await body(Workshop(in: $0), member) }
        }
    }

    private func isRunning(_ process: Int32) -> Bool {
        let status: String? = try? String(contentsOfFile: "/proc/\(process)/status", encoding: .utf8)
        return status.map { !$0.contains("State:\tZ") } ?? false
    }

    enum Mishap: CaseIterable {
        case keyDeleted, memberHangs, toolKilled, groupKilled, toolSuspended, guardKilled, programKilled

        /// Whether the work is ended only when the lease runs out.
        var waitsForExpiry: Bool { self == .memberHangs || self == .toolSuspended }
        /// Whether the tool is still there to wait for the end of the work.
        var sparesTool: Bool { ![.toolKilled, .groupKilled, .toolSuspended].contains(self) }
    }

    @Test(arguments: Mishap.allCases) func noDescendantOutlastsTheLock(mishap: Mishap) async throws {
        let script: String = """
            echo $PPID >guard; echo $$ >program
            sh work background &
            (setsid sh work daemon &)
            ln -s /bin/sh 'a) S 1 (b'; (trap '' TERM; exec './a) S 1 (b' work stubborn) &
            sh work foreground; echo went on >next
            """
        try await withWorkshop { workshop, member in
            let holder: ChildProcess = try workshop.hold(script, at: member, ttl: mishap.waitsForExpiry ? 5 : 600)
            defer { holder.signal(.kill) }
            var workers: [Int32] = []
            for name in ["program", "background", "daemon", "stubborn", "foreground"] {
                workers.append(try await workshop.process(name))
            }
            #expect(mishap.waitsForExpiry || workers.allSatisfy(isRunning))
            switch mishap {
            case .keyDeleted: try await member.client.delete(.prefix("job/"))
            case .memberHangs: member.server.pause()
            case .toolKilled: holder.signal(.kill)
            case .groupKilled: kill(-holder.pid, SIGKILL)
            case .toolSuspended: holder.signal(.stop)
            case .guardKilled: kill(try await workshop.process("guard"), SIGKILL)
            case .programKilled: kill(workers[0], SIGKILL)
            }
            defer { member.server.resume() }
            if mishap.sparesTool {
                let end: ChildProcess.End = try #require(await holder.waitForEnd())
                #expect(end.status != 0 && !end.signalled)
                #expect(workers.filter(isRunning).isEmpty)
            } else {
                try await eventually { !workers.contains(where: isRunning) }
            }
            #expect(workshop.text(of: "next").isEmpty)
        }
    }

    /// A shell runs a trap only when its command has ended, so that command needs its own `SIGTERM`.
    @Test func theWorkGetsSIGTERMFirstAndOtherProcessesGetNothing() async throws {
        try await withWorkshop { workshop, member in
            let holder: ChildProcess = try workshop.hold(
                "trap 'echo cleaned up >trace; exit' TERM; sh work inner", at: member, prelude: "sh work bystander &")
            let bystander: Int32 = try await workshop.process("bystander")
            _ = try await workshop.process("inner")
            try await member.client.delete(.prefix("job/"))
            #expect(await holder.waitForEnd()?.status == 1)
            #expect(workshop.text(of: "trace") == "cleaned up\n")
            #expect(isRunning(bystander))
        }
    }

    @Test func aProgramMayOutlastTheTimeToLiveAndLeaveADaemon() async throws {
        try await withWorkshop { workshop, member in
            let holder: ChildProcess = try workshop.hold("sh work daemon & sleep 5.5; exit 7", at: member, ttl: 5)
            #expect(await holder.waitForEnd()?.status == 7, "\(workshop.text(of: "log"))")
            let daemon: Int32 = try await workshop.process("daemon")
            #expect(isRunning(daemon))
            #expect(try await member.state().isEmpty)
        }
    }

    @Test func aProgramGetsTheDescriptorsAndNoBlockedSignal() async throws {
        try await withWorkshop { workshop, member in
            let holder: ChildProcess = try workshop.hold(
                "readlink /proc/self/fd/0 >&3; exec grep SigBlk /proc/self/status >&3", at: member,
                prelude: "exec 3>trace;")
            #expect(await holder.waitForEnd()?.status == 0)
            #expect(workshop.text(of: "trace") == "/dev/null\nSigBlk:\t0000000000000000\n")
        }
    }

    @Test(arguments: ["lock job", "watch key --rev=1"])
    func aProgramInheritsWhatTheToolWasStartedWith(command: String) async throws {
        try await withWorkshop { workshop, member in
            try await member.client.put("key", "value")
            // The program fails at its end, because a watch would otherwise go on.
            let script: String = """
                cd \(workshop.directory); exec 3>trace; trap '' HUP; export LATIN="$(printf 'caf\\351')"
                probe='kill -HUP $$ $PPID; ls /proc/self/fd; printf %s "$LATIN" | od -An -tx1; exit 1'
                sh -c "$probe" >direct
                exec "$0" --endpoints \(member.server.endpoint) \(command) -- sh -c "exec >indirect; $probe"
                """
            let result = try await Subprocess.run("/bin/sh", ["-c", script, tool("martletctl")])
            #expect(result.status == 1, "\(result.errorText)")
            #expect(workshop.text(of: "direct").hasSuffix("63 61 66 e9\n"))
            #expect(workshop.text(of: "indirect") == workshop.text(of: "direct"))
        }
    }

    /// Only the foreground process group of a terminal may read from it, as `ssh` and `sudo` do for a password.
    @Test func aProgramKeepsItsTerminal() async throws {
        try await RunningMember.with { member in
            let command: String =
                "\(tool("martletctl")) --endpoints \(member.server.endpoint) lock job -- "
                + "sh -c 'read answer </dev/tty && echo got $answer'"
            let result = try await Subprocess.run(
                "/usr/bin/script", ["-qec", command, "/dev/null"], input: Array("yes\n".utf8),
                environment: ["SHELL": "/bin/sh"])
            #expect(try result.succeeded().contains("got yes"))
        }
    }

    @Test func aProgramThatCannotStartFreesTheLock() async throws {
        try await RunningMember.with { member in
            let missing = try await member.ctl("lock job -- /missing")
            #expect(missing.status == 1 && missing.errorText.contains("No such file"))
            let omitted = try await member.ctl("lock job --")
            #expect(omitted.status == 128 && omitted.errorText.contains("no program"))
            #expect(try await member.ctl("lock -- -job echo held").succeeded() == "held\n")
            #expect(try await member.state().isEmpty)
        }
    }
}
