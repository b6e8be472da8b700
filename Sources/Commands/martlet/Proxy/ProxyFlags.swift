internal import Base
internal import MartletPlatformLinux
internal import MartletProxy

/// The command line of `martlet gateway start` or `martlet grpc-proxy start`, with etcd's flags.
struct ProxyFlags {
    enum Role: String {
        case gateway
        case proxy = "grpc-proxy"
    }

    private typealias Row = (name: String, kind: FlagKind, defaultText: String, summary: String)

    private static let common: [Row] = [
        ("listen-addr", .text, "127.0.0.1:23790", "Where it listens."),
        ("endpoints", .list, "127.0.0.1:2379", "The members' client addresses."),
        ("discovery-srv", .text, "", "Takes the endpoints from this domain's SRV records."),
        ("discovery-srv-name", .text, "", "The end of those records' service name."),
        ("insecure-discovery", .bool, "false", "Also takes records that are not for TLS, or cannot be verified."),
    ]
    private static let ofGateway: [Row] = [
        ("trusted-ca-file", .text, "", "The authorities that discovered endpoints must have certificates of."),
        ("retry-delay", .duration, "1m", "For how long an endpoint that has failed is tried last."),
    ]
    private static let ofProxy: [Row] = [
        ("namespace", .text, "", "A prefix for all keys."),
        ("endpoints-auto-sync-interval", .duration, "0", "How often the endpoints follow the membership; 0 for never."),
        ("advertise-client-url", .text, "127.0.0.1:23790", "What the list of members shows; empty for the real list."),
        ("resolver-prefix", .text, "", "Registers under these keys, so that proxies list each other."),
        ("resolver-ttl", .signed, "0", "Seconds after which the registration of a dead proxy ends."),
        ("metrics-addr", .text, "", "A further URL for health and metrics."),
        ("cacert", .text, "", "The authorities of the members' certificates."),
        ("cert", .text, "", "The certificate for the members; it must have no common name."),
        ("key", .text, "", "Its key."),
        ("insecure-skip-tls-verify", .bool, "false", "Accepts any member's certificate."),
        ("cert-file", .text, "", "The certificate for clients."),
        ("key-file", .text, "", "Its key."),
        ("trusted-ca-file", .text, "", "The authorities of the certificates that clients must have."),
        ("client-crl-file", .text, "", "The list of those that are revoked."),
        ("auto-tls", .bool, "false", "Makes a certificate for clients."),
        ("self-signed-cert-validity", .unsigned32, "1", "Its validity in years."),
        ("data-dir", .text, "default.proxy", "Where that certificate is kept."),
        ("listen-cipher-suites", .list, "", "For clients."),
        ("tls-min-version", .text, "TLS1.2", "For clients."),
        ("tls-max-version", .text, "", "For clients."),
        ("max-send-bytes", .unsigned32, "2097152", "The largest request."),
        ("max-recv-bytes", .unsigned32, "2147483647", "The largest response."),
        ("max-concurrent-streams", .unsigned32, "4294967295", "The calls of one connection."),
        ("client-memory-bytes", .unsigned, "536870912", "The memory for the requests and responses of all clients."),
        ("grpc-keepalive-min-time", .duration, "5s", "The shortest time between a client's pings."),
        ("grpc-keepalive-interval", .duration, "2h", "The silence after which a client is pinged; 0 for never."),
        ("grpc-keepalive-timeout", .duration, "20s", "The time for its answer."),
        ("dial-keepalive-time", .duration, "0", "The silence after which a member is pinged; 0 for never."),
        ("dial-keepalive-timeout", .duration, "20s", "The time for its answer."),
        ("permit-without-stream", .bool, "false", "Without effect: the member is probed anyway."),
        ("enable-pprof", .bool, "false", "Without effect."),
        ("debug", .bool, "false", "Logs at level debug."),
    ]

    let role: Role
    private(set) var wantsHelp: Bool = false
    private var values: [String: FlagValue] = [:]

    private var rows: [Row] { Self.common + (role == .gateway ? Self.ofGateway : Self.ofProxy) }

    var help: String {
        "Usage:\n\n  martlet \(role.rawValue) start [flags]\n\n"
            + rows.map { "  --\($0.name) '\($0.defaultText)'\n      \($0.summary) (\($0.kind.name))\n" }.joined()
    }

    /// - Parameter words: the arguments after `gateway` or `grpc-proxy`.
    init(_ role: Role, _ words: ArraySlice<String>) throws(ValueError) {
        self.role = role
        var words = words
        var operands: [String] = []
        while let word = words.popFirst() {
            let parts: [Substring] = word.dropFirst(2).split(
                separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            if ["-h", "--help"].contains(word) {
                wantsHelp = true
            } else if !word.hasPrefix("-") {
                operands.append(word)
            } else if word.hasPrefix("--"), let row = rows.first(where: { $0.name == parts[0] }) {
                guard let text = parts.count > 1 ? String(parts[1]) : row.kind == .bool ? "true" : words.popFirst()
                else {
                    throw ValueError("flag needs an argument: \(word)")
                }
                guard var value = try? row.kind.parse(text) else {
                    throw ValueError("invalid argument \"\(text)\" for --\(row.name)")
                }
                if case .list(let earlier) = values[row.name], case .list(let more) = value {
                    value = .list(earlier + more)
                }
                values[row.name] = value
            } else {
                throw ValueError(
                    word.hasPrefix("--experimental-")
                        ? "\(word): the experimental flags of etcd's proxy are not supported" : "unknown flag: \(word)")
            }
        }
        guard operands.isEmpty || operands == ["start"] else {
            throw ValueError("unknown command \(operands); there is: start")
        }
        if operands.isEmpty { wantsHelp = true }
        for row in rows where values[row.name] == nil { values[row.name] = try row.kind.parse(row.defaultText) }
    }

    func text(_ name: String) -> String { if case .text(let text) = values[name] { text } else { "" } }
    func list(_ name: String) -> [String] { if case .list(let list) = values[name] { list } else { [] } }
    func isOn(_ name: String) -> Bool { values[name] == .bool(true) }
    /// Returns the value of a duration flag, or nil if the value is not positive.
    func duration(_ name: String) -> Duration? {
        if case .duration(let time) = values[name], time > .zero { time } else { nil }
    }

    func number(_ name: String) -> Int {
        switch values[name] {
        case .signed(let number): Int(number)
        case .unsigned(let number): Int(clamping: number)
        default: 0
        }
    }

    func url(_ address: String, isSecure: Bool = false) throws(ValueError) -> ServerURL {
        let text: String = address.contains("://") ? address : (isSecure ? "https://" : "http://") + address
        do { return try ServerURL(text.replacing("://:", with: "://0.0.0.0:")) } catch { throw ValueError("\(error)") }
    }

    /// Returns the members to proxy to: from the SRV records if `--discovery-srv` is set, and otherwise from
    /// `--endpoints`.
    func targets(isSecure: Bool) throws(ValueError) -> (all: [TCPGateway.Target], areDiscovered: Bool) {
        var found: [TCPGateway.Target] = []
        let domain = text("discovery-srv")
        let name = text("discovery-srv-name")
        for (service, isSecure) in [("etcd-client-ssl", true), ("etcd-client", false)]
        where !domain.isEmpty && (isSecure || isOn("insecure-discovery")) {
            for record
                in (try? NameService.serviceRecords(of: "_\(service)\(name.isEmpty ? "" : "-" + name)._tcp.\(domain)"))
                ?? []
            {
                let host: Substring = record.target.hasSuffix(".") ? record.target.dropLast() : record.target[...]
                found.append(
                    .init(
                        try url("\(host):\(record.port)", isSecure: isSecure), priority: record.priority,
                        weight: record.weight))
            }
        }
        guard domain.isEmpty || !found.isEmpty else {
            throw ValueError("no SRV record of \(domain) names an endpoint; see --insecure-discovery")
        }
        for endpoint in list("endpoints") where domain.isEmpty {
            found.append(.init(try url(endpoint, isSecure: isSecure)))
        }
        guard !found.isEmpty else { throw ValueError("no endpoints found") }
        let own: ServerURL = try url(text("listen-addr"))
        for target in found where target.url.port == own.port {
            let isLocal: Bool =
                target.url.isLoopback && ["localhost", "127.0.0.1", "0.0.0.0", "::"].contains(own.host)
                && ["localhost", "127.0.0.1"].contains(target.url.host)
            guard !isLocal, (try? NameService.address(of: target.url.host)) ?? target.url.host != own.host else {
                throw ValueError("the endpoint \(target.url.address) should not resolve to the listen address")
            }
        }
        return (found, !domain.isEmpty)
    }
}
