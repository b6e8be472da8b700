import Foundation
import MartletClient
import TestSupport
import Testing

/// What `martletctl txn` makes of text that it cannot use, and of an input that ends early.
@Suite(.needsOwnProcess) struct TxnInputTests {
    private func throughPipe(_ input: String, at member: RunningMember) async throws -> Subprocess.Result {
        let script: String = #"printf %s "$2" | "$0" --endpoints "$1" --command-timeout "$3" txn"#
        let timeout: String = "\(patience.components.seconds)s"
        return try await Subprocess.run(
            "/bin/sh", ["-c", script, tool("martletctl"), member.server.endpoint, input, timeout])
    }

    @Test func noTextOfALineIsDropped() async throws {
        let conditions: [String] = [#"value("k") = "v" && value("k") = "other""#, #"value("k") = "v"alue"#]
        let requests: [String] = [
            "put k two words", #"put "k"ey"#, "get a b c", "del k --user=other:word", "del k -w json",
            "get k --print-value-only", "get k --stream",
        ]
        let inputs: [String] =
            conditions.map { "\($0)\n\nput ran 1\n\n\n" } + requests.map { "\nput ran 1\n\($0)\n\n\n" }
        try await RunningMember.with { member in
            try await member.client.put("k", "v")
            for input in inputs {
                let result = try await member.ctl("txn", input: input)
                #expect(result.status != 0 && result.errorText.contains(/txn request|follows/), "\(input)")
            }
            let prompted = try await member.ctl("txn -i", input: "\n\nput ran 1\n\nget k\n\n")
            #expect(prompted.errorText.contains("follows the third part"))
            #expect(try await member.state() == ["k": "v 0"])

            let padded: String = "\u{FEFF} value(\"k\") = \"v\" \r\n\r\n  put \"k\" \"two words\" \"\" \r\n\r\n\r\n"
            try await member.ctl("txn", input: padded).succeeded()
            #expect(try await member.state() == ["k": "two words 0"])
        }
    }

    @Test func theInputMayEndOnlyAfterTheSecondPart() async throws {
        let start: String = "version(\"k\") = \"0\"\n\n  put k v\n"
        try await RunningMember.with { member in
            for input in ["", "\n", "version(\"k\") = \"0\"\n\n", String(start.dropLast()), start, start + "  "] {
                let result = try await member.ctl("txn", input: input)
                #expect(result.status == 3, "\(input)")
            }
            #expect(try await member.state().isEmpty)
            #expect(try await throughPipe(start + "\n", at: member).succeeded() == "SUCCESS\n\nOK\n")
            for end in ["\nget k\n", "\nget k", "\nget k\n  "] {
                #expect(try await throughPipe(start + end, at: member).succeeded() == "FAILURE\n\nk\nv\n", "\(end)")
            }
        }
    }

    @Test func aWriteWithoutItsLineFeedIsTakenOnlyFromAFile() async throws {
        let input: String = "version(\"k\") = \"1\"\n\n\nput k half"
        try await RunningMember.with { member in
            let cut = try await throughPipe(input, at: member)
            #expect(cut.status == 3 && cut.errorText.contains("cut short"), "\(cut.errorText)")
            #expect(try await member.state().isEmpty)
            try await member.ctl("txn", input: input).succeeded()
            #expect(try await member.client.get("k")?.value == "half")
        }
    }
}
