package import Base
internal import FoundationEssentials
internal import MartletPOSIX

/// The forward proxy that `HTTPS_PROXY` names, with the exceptions in `NO_PROXY`. Both variables are read as Go
/// programs read them.
package struct ForwardProxy: Sendable {
    /// The kinds of traffic that use the proxy. gRPC traffic uses it with or without TLS.
    package enum Traffic: Sendable { case https, grpc }

    package static let fromEnvironment: ForwardProxy? = ForwardProxy(ProcessInfo.processInfo.environment)

    package let host: String
    package let port: Int
    /// The proxy's `user:password` in Base64, or nil if its URL has no user.
    package let credentials: String?
    private let scheme: String
    private let exceptions: [String]

    /// Reads the proxy from environment variables. Returns nil if `HTTPS_PROXY` is unset or is not a URL.
    package init?(_ variables: [String: String]) {
        func value(_ name: String) -> String {
            [name, name.lowercased()].compactMap { variables[$0] }.first { !$0.isEmpty } ?? ""
        }
        let text: String = value("HTTPS_PROXY")
        guard let url = URLComponents(string: text.contains("://") ? text : "http://" + text),
            let name = url.host.map(Self.unbracketed), !name.isEmpty || url.port != nil,
            (1...65_535).contains(url.port ?? 1)
        else { return nil }
        scheme = url.scheme?.lowercased() ?? ""
        host = name.isEmpty ? "localhost" : name
        port = url.port ?? (scheme == "https" ? 443 : 80)
        // The credentials are decoded into bytes, because a password need not be UTF-8. `URLComponents` has already
        // validated the escapes.
        credentials = url.percentEncodedUser.map {
            Data(PercentDecoder("\($0):\(url.percentEncodedPassword ?? "")".utf8).lenient()).base64EncodedString()
        }
        exceptions = value("NO_PROXY").lowercased().split(separator: ",").map { String($0).trimmingWhitespace }
    }

    /// Returns whether a connection to `host` has to go through the proxy.
    /// - Throws: if HTTPS traffic needs the proxy, but the proxy's scheme is not `http`. For gRPC the scheme is
    ///   ignored, as in grpc-go.
    package func carries(_ traffic: Traffic, to host: String, port: Int) throws(ValueError) -> Bool {
        let name = host.lowercased()
        let address: [UInt8]? = SystemLookups.bytes(of: host)
        let isExcepted: Bool = (exceptions + ["127.0.0.0/8", "::1"]).contains { Self.excepts($0, name, address, port) }
        if isExcepted || name == "localhost" { return false }
        guard traffic == .grpc || scheme == "http" else {
            throw ValueError("HTTPS_PROXY must begin with http://, not \(scheme)://; or add \(host) to NO_PROXY")
        }
        return true
    }

    private static func excepts(_ entry: String, _ name: String, _ address: [UInt8]?, _ port: Int) -> Bool {
        if entry == "*" { return true }
        let block: [Substring] = entry.split(separator: "/")
        if block.count == 2, let base = SystemLookups.bytes(of: String(block[0])), let bits = UInt8(block[1]) {
            guard let address, address.count == base.count, Int(bits) <= 8 * base.count else { return false }
            return (0..<Int(bits)).allSatisfy { (bit: Int) -> Bool in
                let differences: UInt8 = address[bit / 8] ^ base[bit / 8]
                return differences & (0x80 >> (bit % 8)) == 0
            }
        }
        let suffix: String = ":\(port)"
        let hasPort: Bool = entry.hasSuffix(suffix) && SystemLookups.bytes(of: entry) == nil
        let host: String = unbracketed(hasPort ? String(entry.dropLast(suffix.count)) : entry)
        if address != nil { return SystemLookups.bytes(of: host) == address }
        let domain: String = host.hasPrefix("*.") ? String(host.dropFirst()) : host
        return domain.hasPrefix(".") ? name.hasSuffix(domain) : !domain.isEmpty && ".\(name)".hasSuffix(".\(domain)")
    }

    private static func unbracketed(_ host: String) -> String {
        host.hasPrefix("[") && host.hasSuffix("]") ? String(host.dropFirst().dropLast()) : host
    }
}
