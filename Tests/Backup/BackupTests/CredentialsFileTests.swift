import Base
import Foundation
import MartletBackupStores
import MartletOperations
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct CredentialsFileTests {
    private static let values: [(String, String?)] = [
        (#""a/b+c""#, "a/b+c"), ("'a'", "a"), ("a # note", "a"), ("a\t;note", "a"), ("\"a\"# it's \"new\"", "a"),
        (#""a #b" ; note"#, "a #b"), (#""a"b""#, #"a"b"#), ("a#b;c", "a#b;c"), ("#a", "#a"), ("a b", "a b"),
        (#""a"#, #""a"#), (#"'a""#, #"'a""#), (#"a\n%(b)s=:"#, #"a\n%(b)s=:"#), ("", nil), ("''", nil), ("# none", nil),
    ]

    @Test(arguments: values) func aValueLosesItsQuotesAndItsComment(written: String, meant: String?) {
        #expect(CredentialsFile("[p]\nname = \(written)\n").settings(of: "p")["NAME"] == meant)
    }

    @Test(arguments: [
        "[p] # the [main] one\nname = right", "[ p ]\n  name = right",
        "[p]\nname = right\n# name = wrong\n ;name = wrong",
        "[p]\nname = right\n[pp]\nname = wrong", "[p]\nname = right\n[broken\nname = wrong",
        "[p]\nname = wrong\n[q]\n[p]\nNAME: right", "[p]\nname = right\ns3 =\n  name = wrong",
        "[p]\ns3 =\n  a = b\nname = right", "[p]\nother = a\n  name = right", "[DEFAULT]\nname = right\n[p]",
        "[p]\nname = right\n[DEFAULT]\nname = wrong", "name = wrong\n[p]\nno setting\nname = right",
    ])
    func aSettingBelongsToItsProfile(text: String) {
        #expect(CredentialsFile(text).settings(of: "p")["NAME"] == "right")
        #expect(CredentialsFile(text).settings(of: "default").isEmpty)
    }

    @Test func theLayoutChangesNoValue() {
        for seed in UInt64(0)..<300 {
            var random: SeededGenerator = SeededGenerator(seed: seed)
            func pick(_ choices: [String]) -> String { choices[Int.random(in: choices.indices, using: &random)] }
            func comment() -> String { pick(["", " ", " # a = b", "\t; 'c' \"d\"", " #"]) }
            var lines: [String] = ["[p]" + comment()]
            var wanted: [String: String] = [:]
            for name in ["a", "b_c", "D"] {
                let value: String = (0..<8).map { _ in pick(["k", "7", "/", "+", "=", ":", "#", ";", "["]) }.joined()
                let quote: String = pick(["", "'", "\""])
                wanted[name.uppercased()] = value
                let setting: [String] = [
                    pick(["", "  "]), name, pick(["=", " = ", ": "]), quote, value, quote, comment(),
                ]
                lines += [setting.joined(), comment()]
            }
            let text: String = pick(["", "\u{FEFF}"]) + lines.joined(separator: pick(["\n", "\r\n", "\r"]))
            #expect(CredentialsFile(text).settings(of: "p") == wanted, "seed \(seed)")
        }
    }

    @Test func aStoreSignsWithTheKeysThatAreMeant() async throws {
        try await MockCloud.with { cloud in
            cloud.change { _ = $0.issue() }
            let keys: S3Settings.Credentials = MockCloud.State.credentials(1)
            let text: String = """
                [default]
                aws_access_key_id = "\(keys.keyID)"
                aws_secret_access_key = \(keys.secret) # rotated in May
                aws_security_token = '\(keys.token ?? "")'
                """
            let variables: [String: String] = ["AWS_SHARED_CREDENTIALS_FILE": cloud.directory + "/keys"]
            try text.write(toFile: cloud.directory + "/keys", atomically: true, encoding: .utf8)
            #expect(try cloud.store(nil, variables).list().isEmpty)
            // A file that cannot be read must not make way for another identity.
            try text.write(toFile: cloud.directory + "/keys", atomically: true, encoding: .utf16)
            let error: OperationError? = #expect(throws: OperationError.self) { try cloud.store(.container, variables) }
            #expect(error?.description.contains("UTF-16") == true)
        }
    }
}
