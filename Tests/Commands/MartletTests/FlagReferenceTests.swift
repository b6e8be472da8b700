import Base
import Foundation
import MartletMemberCore
import MartletMemberRuntime
import MartletServerCore
import TestSupport
import Testing
import martlet

/// Every flag of etcd 3.7 as the reference's table has it: names, defaults, and good and bad values given as a flag, in
/// the environment and in a file.
@Suite struct FlagReferenceTests {
    private struct Row {
        var name: String
        var variable: String
        var defaultText: String
        var type: String
        /// Empty where files have none.
        var fileKey: String
        var section: String

        init?(_ line: Substring) {
            let fields = line.split(separator: "\t", omittingEmptySubsequences: false).map {
                $0 == "(none)" ? "" : String($0)
            }
            guard fields.count > 7, fields[1].hasPrefix("--") else { return nil }
            section = fields[0]
            name = String(fields[1].dropFirst(2))
            (variable, defaultText, type, fileKey) = (fields[2], fields[3], fields[4], fields[5])
        }
    }

    private static func rows(for purpose: String) throws -> [Row] {
        guard let table = PackageFiles.optionalFixture("reference/flags.tsv", for: purpose) else { return [] }
        let rows = try String(contentsOfFile: table, encoding: .utf8).split(separator: "\n")
            .compactMap(Row.init)
        #expect(rows.count > 100)
        return rows
    }

    /// Sections of the server's own settings.
    private static let settings: Set = [
        "member", "cluster", "security", "auth", "monitoring", "logging", "tracing", "feature", "unsafe",
    ]

    @Test func namesAndDefaults() throws {
        for row in try Self.rows(for: "names and defaults of flags") {
            if row.section == "ignored" {
                #expect(FlagTable.ignored.contains(row.name), "\(row.name)")
            } else if Self.settings.contains(row.section) {
                let flag = try #require(FlagTable.flag(named: row.name), "\(row.name)")
                // A file can set the revocation lists, too, and the lists about browsers do not begin open to all.
                let fileKey = row.name.hasSuffix("-crl-file") ? row.name : row.fileKey
                #expect(flag.variable == row.variable && flag.fileKey == fileKey, "\(row.name)")
                if ["cors", "host-whitelist"].contains(row.name) { continue }
                #expect(try flag.kind.parse(flag.defaultText) == flag.kind.parse(row.defaultText), "\(row.name)")
            }
        }
    }

    // MARK: Values

    /// What cannot be told from the type.
    private static let goodValues: [String: String] = [
        "election-timeout": "2000", "initial-cluster": "default=http://127.0.0.1:7", "discovery-endpoints": "h:7",
        "auto-compaction-retention": "7", "backend-bbolt-freelist-type": "array", "discovery-fallback": "exit",
        "cipher-suites": "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "auth-token": "simple,x", "logger": "capnslog",
        "log-outputs": "stderr,stdout", "tls-min-version": "TLS1.3", "tls-max-version": "TLS1.3",
        "initial-cluster-state": "existing", "auto-compaction-mode": "revision", "metrics": "extensive",
        "log-level": "debug", "log-format": "console", "v2-deprecation": "not-yet",
    ]

    /// Settings without which the one in question is refused.
    private static let companions: [String: [String: String]] = [
        "listen-client-urls": ["advertise-client-urls": "http://127.0.0.1:7"],
        "discovery-token": ["discovery-endpoints": "h:7"], "discovery-endpoints": ["discovery-token": "t"],
        "discovery-cert": ["discovery-key": "x"], "discovery-key": ["discovery-cert": "x"],
        "cert-file": ["key-file": "x"], "key-file": ["cert-file": "x"],
        "client-cert-file": ["client-key-file": "x", "cert-file": "x", "key-file": "x"],
        "client-key-file": ["client-cert-file": "x", "cert-file": "x", "key-file": "x"],
        "peer-cert-file": ["peer-key-file": "x"], "peer-key-file": ["peer-cert-file": "x"],
        "peer-client-cert-file": ["peer-client-key-file": "x", "peer-cert-file": "x", "peer-key-file": "x"],
        "peer-client-key-file": ["peer-client-cert-file": "x", "peer-cert-file": "x", "peer-key-file": "x"],
        "client-crl-file": ["trusted-ca-file": "x"], "client-cert-allowed-hostname": ["trusted-ca-file": "x"],
        "peer-crl-file": ["peer-trusted-ca-file": "x"], "peer-cert-allowed-cn": ["peer-trusted-ca-file": "x"],
        "peer-cert-allowed-hostname": ["peer-trusted-ca-file": "x"],
        "enable-log-rotation": ["log-outputs": "x.log"],
        "log-rotation-config-json": ["log-outputs": "x.log", "enable-log-rotation": "true"],
    ]

    private static func goodValue(_ row: Row) -> String {
        if let value = goodValues[row.name] { return value }
        return switch row.type {
        case "bool": row.defaultText == "true" ? "false" : "true"
        case "uint", "uint32", "uint64", "int", "int64": "7"
        case "duration": "7s"
        case "URL list": "http://127.0.0.1:7"
        case "key=bool list": "CompactHashCheck=true"
        case "JSON string": #"{"maxsize": 7}"#
        default: "x"
        }
    }

    /// nil where etcd takes every text.
    private static func badValue(_ row: Row) -> String? {
        switch row.type {
        case "bool": "maybe"
        case "uint", "uint32", "uint64", "int", "int64": "many"
        case "duration": "7"
        case "URL list": "x"
        case "key=bool list": "x=true"
        case "JSON string": "x"
        // Any other text is `basic`.
        case let type where type.contains("|") && row.name != "metrics": "x"
        default: nil
        }
    }

    @Test func values() throws {
        for row in try Self.rows(for: "values of flags") where Self.settings.contains(row.section) {
            let flag = try #require(FlagTable.flag(named: row.name))
            let isSupported = flag.isActive || flag.isWithoutEffect
            let given = [row.name: isSupported ? Self.goodValue(row) : row.defaultText]
                .merging(Self.companions[row.name] ?? [:]) { $1 }
            let byFlag = try configuration(flags: given)
            #expect(try configuration(variables: given) == byFlag, "\(row.name)")
            if !row.fileKey.isEmpty { #expect(try configuration(file: given) == byFlag, "\(row.name)") }
            if flag.isActive && row.name != "discovery-fallback" {
                let others = given.filter { $0.key != row.name }
                if let plain = try? configuration(flags: others) { #expect(plain != byFlag, "\(row.name)") }
            }
            guard let bad = Self.badValue(row) else { continue }
            let wrong = given.merging([row.name: bad]) { $1 }
            #expect(throws: Refusal.self, "\(row.name)") { _ = try configuration(flags: wrong) }
            #expect(throws: Refusal.self, "\(row.name)") { _ = try configuration(variables: wrong) }
        }
    }

    /// Flags of etcd 3.4 to 3.6 that 3.7 does not take.
    @Test func formerFlags() throws {
        let it = try read([
            "--experimental-enable-lease-checkpoint", "--experimental-enable-lease-checkpoint-persist=true",
            "--experimental-warning-apply-duration=7s", "--experimental-warning-unary-request-duration=8s",
            "--experimental-compaction-batch-limit=9", "--experimental-compaction-sleep-interval=10s",
            "--experimental-peer-skip-client-san-verification", "--log-output=stdout", "--debug", "--proxy=off",
        ])
        #expect(it.member.checkpointsLeases && it.member.persistsLeaseCheckpoints)
        #expect(it.warningApplyDuration == .seconds(7) && it.warningUnaryRequestDuration == .seconds(8))
        #expect(it.compactionBatchLimit == 9 && it.compactionSleepInterval == .seconds(10))
        #expect(it.peerSecurity.skipClientSANVerification && it.logOutputs == ["stdout"] && it.logsDebug)
        // The gates of today do not take back what a flag has switched on.
        #expect(
            try read(["--experimental-initial-corrupt-check", "--feature-gates=CompactHashCheck=true"])
                .checksDataAtStart)
    }

    @Test func passwordsStayOutOfTheLog() throws {
        let line = ["martlet", "--discovery-password=p", "-discovery-user", "u:p", "--name", "a", "--name=b"]
        #expect(
            ConfigurationReader.loggable(line) == [
                "martlet", "--discovery-password=***", "-discovery-user", "***", "--name", "a", "--name=b",
            ])
        let environment = [("ETCD_ROOT_PASSWORD", "secret"), ("ETCD_DISCOVERY_PASSWORD", "secret")]
        let result = try ConfigurationReader.read(
            arguments: [], environment: environment.map { (name: $0.0, value: $0.1) }
        ) { _ in "" }
        guard case .serve(_, let notes) = result else { throw ValueError("nothing to serve") }
        #expect(notes.count == 2 && !notes.contains { "\($0.fields)".contains("secret") })
    }

    private func configuration(flags: [String: String]) throws -> ServerConfiguration {
        try read(flags.map { "--\($0.key)=\($0.value)" })
    }

    private func configuration(variables: [String: String]) throws -> ServerConfiguration {
        try read([], variables.map { (name: Flag.variable(of: $0.key), value: $0.value) })
    }

    private func configuration(file settings: [String: String]) throws -> ServerConfiguration {
        var tree: [String: Any] = [:]
        for (name, value) in settings {
            let flag = try #require(FlagTable.flag(named: name))
            let typed: Any =
                switch flag.kind {
                case .bool: value == "true"
                case .unsigned, .unsigned32, .signed: try #require(Int(value))
                default: value
                }
            tree = Self.inserting(typed, at: flag.fileKey.split(separator: ".").map(String.init), into: tree)
        }
        let text = String(decoding: try JSONSerialization.data(withJSONObject: tree), as: UTF8.self)
        return try read(["--config-file=c"], file: text)
    }

    private static func inserting(_ value: Any, at path: [String], into tree: [String: Any]) -> [String: Any] {
        var tree = tree
        if path.count == 1 {
            tree[path[0]] = value
        } else {
            let inner = tree[path[0]] as? [String: Any] ?? [:]
            tree[path[0]] = inserting(value, at: Array(path.dropFirst()), into: inner)
        }
        return tree
    }

    private func read(
        _ arguments: [String], _ environment: [(name: String, value: String)] = [], file: String = ""
    ) throws -> ServerConfiguration {
        let result = try ConfigurationReader.read(arguments: arguments, environment: environment) { _ in file }
        guard case .serve(var configuration, _) = result else { throw ValueError("nothing to serve") }
        configuration.explicit = []
        return configuration
    }
}
