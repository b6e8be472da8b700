import Base
import MartletServerCore
import Testing
import martlet

/// An allow-list or a revocation list is enforced, or stops the start. The settings are only read, so nothing listens
/// at their addresses.
@Suite struct PortSecurityTests {
    /// A list of the clients' or the peers' port.
    struct List: Sendable, CustomTestStringConvertible {
        var side: String
        var fileKey: String
        var testDescription: String { fileKey }

        init(_ side: String, _ key: String) {
            self.side = side
            fileKey = key == "crl-file" ? "\(side)-crl-file" : "\(side)-transport-security.\(key)"
        }

        /// The part of the list's name that its flag and its key have in common.
        var stem: String { String(fileKey.split(separator: ".").last ?? "") }
    }

    static let allowLists: [List] = ["client", "peer"].flatMap {
        [List($0, "allowed-cn"), List($0, "allowed-hostname")]
    }
    static let lists: [List] = allowLists + [List("client", "crl-file"), List("peer", "crl-file")]
    private static let certificate: [String: String] = ["cert-file": "c", "key-file": "k"]
    private static let verified: [String: String] = ["cert-file": "c", "key-file": "k", "trusted-ca-file": "ca"]

    private func refusal(
        _ arguments: [String], _ environment: [(name: String, value: String)] = [], file: String = ""
    ) -> String? {
        do throws(Refusal) {
            _ = try ConfigurationReader.read(arguments: arguments, environment: environment) { _ in file }
            return nil
        } catch {
            return "\(error)"
        }
    }

    /// Returns the settings of a member with a list, by their keys in a file.
    /// - Parameter section: the other keys of the port's `*-transport-security` section.
    private func settings(
        _ list: List, _ value: String, at urls: String, _ section: [String: String]
    ) -> [String: String] {
        var settings = [list.fileKey: value, "listen-\(list.side)-urls": urls]
        if list.side == "client" { settings["advertise-client-urls"] = urls }
        for (key, value) in section { settings["\(list.side)-transport-security.\(key)"] = value }
        return settings
    }

    private func refusal(inFile settings: [String: String]) -> String? {
        refusal(["--config-file=c.yml"], file: settings.map { "\($0.key): \($0.value)\n" }.joined())
    }

    /// Returns the outcome of the settings in a file, and as flags and as variables if they all have a flag.
    private func refusals(_ settings: [String: String]) -> [String?] {
        let flags: [(flag: Flag, value: String)] = FlagTable.all.compactMap { flag in
            settings[flag.fileKey].map { (flag: flag, value: $0) }
        }
        guard flags.count == settings.count else { return [refusal(inFile: settings)] }
        return [
            refusal(inFile: settings), refusal(flags.map { "--\($0.flag.name)=\($0.value)" }),
            refusal([], flags.map { (name: $0.flag.variable, value: $0.value) }),
        ]
    }

    @Test(arguments: lists) func aListThatNothingEnforcesIsRefused(_ list: List) {
        let rows: [(urls: String, section: [String: String], reason: String)] = [
            ("https://127.0.0.1:1", Self.certificate, "nobody needs a certificate"),
            ("https://127.0.0.1:1", ["auto-tls": "true"], "nobody needs a certificate"),
            ("http://127.0.0.1:1", [:], "nobody needs a certificate"),
            ("http://192.0.2.1:1", Self.verified, "without TLS"),
        ]
        for row in rows {
            let outcomes = refusals(settings(list, "a", at: row.urls, row.section))
            #expect(outcomes.count == (list.fileKey == "client-transport-security.allowed-cn" ? 1 : 3))
            for words in outcomes {
                #expect(words?.contains(list.stem) == true, "\(row): \(words ?? "accepted")")
                #expect(words?.contains(row.reason) == true, "\(row): \(words ?? "accepted")")
            }
        }
    }

    @Test(arguments: lists) func ordinaryUsesOfAListStart(_ list: List) {
        let rows: [(urls: String, section: [String: String])] = [
            ("https://192.0.2.1:1", Self.verified),
            ("https://192.0.2.1:1", ["cert-file": "c", "key-file": "k", "client-cert-auth": "true"]),
            ("https://192.0.2.1:1,http://192.0.2.1:2", Self.verified),
            ("http://127.0.0.1:1", Self.verified),
        ]
        for row in rows {
            for words in refusals(settings(list, "a", at: row.urls, row.section)) { #expect(words == nil, "\(row)") }
        }
    }

    @Test(arguments: lists) func aKeyWithoutAValueIsNotSet(_ list: List) {
        for section in [Self.certificate, Self.verified] {
            #expect(refusal(inFile: settings(list, "", at: "https://192.0.2.1:1", section)) == nil)
        }
    }

    @Test(arguments: allowLists) func aListWithoutEntriesAdmitsNotEverybody(_ list: List) {
        let words = refusal(inFile: settings(list, "[]", at: "https://127.0.0.1:1", Self.verified))
        #expect(words?.contains(list.fileKey) == true && words?.contains("is an empty list") == true)

        var withOtherList = Self.verified
        withOtherList[list.stem == "allowed-cn" ? "allowed-hostname" : "allowed-cn"] = "[a]"
        #expect(refusal(inFile: settings(list, "[]", at: "https://127.0.0.1:1", withOtherList)) == nil)
        #expect(refusal(inFile: settings(list, "[]", at: "http://192.0.2.1:1", [:])) == nil)
    }

    @Test(arguments: allowLists) func aBlankNameCountsOnlyWithTLS(_ list: List) {
        #expect(refusal(inFile: settings(list, "['']", at: "https://127.0.0.1:1", Self.certificate)) != nil)
        #expect(refusal(inFile: settings(list, "['']", at: "https://127.0.0.1:1", Self.verified)) == nil)
        #expect(refusal(inFile: settings(list, "['']", at: "http://192.0.2.1:1", [:])) == nil)
    }

    @Test func aUnixSocketGivesPeersNoTLS() {
        let flags = ["--peer-client-cert-auth", "--listen-peer-urls=unixs://socket:1"]
        #expect(refusal(flags) == nil)
        #expect(refusal([flags[0], flags[1] + ",http://192.0.2.1:1"])?.contains("without TLS") == true)
    }
}
