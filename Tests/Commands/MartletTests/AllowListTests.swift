import Base
import MartletServerCore
import Testing
import martlet

/// An allow-list that a template has left empty allows no more than it does in etcd 3.7.1. These members have no TLS;
/// `PortSecurityTests` has those with it.
@Suite struct AllowListTests {
    /// The value in each form; nil where the start is refused.
    struct Row: Sendable, CustomTestStringConvertible {
        var flag: String
        var list: any KeyPath<ServerConfiguration, [String]> & Sendable
        var emptyFlag: [String]?
        var emptyText: [String]?
        var emptySequence: [String]?
        var unset: [String] = []
        var testDescription: String { flag }
    }

    static let rows: [Row] = [
        Row(flag: "peer-cert-allowed-cn", list: \.peerSecurity.allowedCNs, emptyFlag: [""], emptySequence: []),
        Row(
            flag: "peer-cert-allowed-hostname", list: \.peerSecurity.allowedHostnames, emptyFlag: [""],
            emptySequence: []),
        Row(
            flag: "client-cert-allowed-hostname", list: \.clientSecurity.allowedHostnames, emptyFlag: [""],
            emptySequence: []),
        Row(flag: "host-whitelist", list: \.hostWhitelist, emptyFlag: [""], emptyText: []),
        Row(flag: "cors", list: \.corsOrigins, emptyFlag: [""], emptyText: []),
    ]

    private func read(
        _ arguments: [String] = [], environment: [(name: String, value: String)] = [], file: String = ""
    ) -> (configuration: ServerConfiguration, notes: [ConfigurationReader.Note])? {
        let result = try? ConfigurationReader.read(arguments: arguments, environment: environment) { _ in file }
        guard case .serve(let configuration, let notes) = result else { return nil }
        return (configuration, notes)
    }

    @Test(arguments: rows) func emptyForms(_ row: Row) throws {
        let flag = try #require(FlagTable.flag(named: row.flag))
        func byVariable(_ value: String) -> [String]? {
            read(environment: [(flag.variable, value)])?.configuration[keyPath: row.list]
        }
        func byFile(_ value: String) -> [String]? {
            let text = flag.fileKey.replacing(".", with: ":\n  ") + ": " + value
            return read(["--config-file=c.yml"], file: text)?.configuration[keyPath: row.list]
        }
        for arguments in [["--\(row.flag)="], ["--\(row.flag)", ""], ["--\(row.flag)=,"]] {
            let found = read(arguments)
            let list = found?.configuration[keyPath: row.list]
            #expect(list == row.emptyFlag, "\(arguments)")
            if let found { #expect(found.notes.contains { $0.isWarning && $0.message.contains("is empty") }) }
        }
        #expect(byVariable("") == row.unset)
        #expect(byVariable(",") == row.emptyFlag)
        #expect(byFile("") == row.unset)
        #expect(byFile("''") == row.emptyText)
        #expect(byFile("[]") == row.emptySequence)
        #expect(byFile("['']") == row.emptyFlag)
    }

    @Test func aTemplateWithoutTLSStarts() {
        let found = read(["--peer-cert-allowed-cn=", "--peer-cert-allowed-hostname=", "--cipher-suites="])
        #expect(found?.configuration.cipherSuites == [])
    }

    /// No text allows everything, and a blank beside a name allows nothing more.
    @Test(arguments: 0..<200 as Range<UInt64>) func blanksAllowNothing(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let parts = (0..<Int.random(in: 0...4, using: &random)).compactMap { _ in
            ["", " ", "a", " b"].randomElement(using: &random)
        }
        let names = parts.map(\.trimmingWhitespace).filter { !$0.isEmpty }
        let parsed = try FlagKind.allowList.parse(parts.joined(separator: ","))
        #expect(parsed == .list(names.isEmpty ? [parts.first ?? ""] : names))
    }
}
