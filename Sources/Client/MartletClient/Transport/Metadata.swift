internal import NIOHPACK

/// The headers of a request that gRPC leaves to the application.
struct Metadata: Sendable {
    /// Whether a member without a leader is to refuse the call, or to end it if it is a stream.
    let needsLeader: Bool
    var token: String?
    private var trace: [(name: String, value: String)] = []

    init(needsLeader: Bool) { self.needsLeader = needsLeader }

    /// The bytes of the token and the trace context.
    var size: Int { trace.reduce(token?.utf8.count ?? 0) { $0 + $1.name.utf8.count + $1.value.utf8.count } }

    /// Adds a field of the trace context. A field that gRPC does not allow is dropped, because a server would refuse
    /// the whole call for it, or would take it for one of the client's own.
    mutating func addTraceField(_ name: String, _ value: String) {
        let name: String = name.lowercased()
        let letters: String.UTF8View = "0123456789abcdefghijklmnopqrstuvwxyz_-.".utf8
        guard !name.isEmpty, name.utf8.allSatisfy(letters.contains), !name.hasPrefix("grpc-"),
            !Self.reservedNames.contains(name), value.utf8.allSatisfy({ (0x20...0x7E).contains($0) }),
            value.first != " ", value.last != " "
        else { return }
        trace.append((name, value))
    }

    func append(to headers: inout HPACKHeaders) {
        if needsLeader { headers.add(name: "hasleader", value: "true") }
        if let token { headers.add(name: "token", value: token) }
        // These values differ in each call, and would only push the others out of HPACK's table.
        for (name, value) in trace { headers.add(name: name, value: value, indexing: .nonIndexable) }
    }

    /// The fields that the client sets itself, and those that HTTP/2 forbids (RFC 9113 section 8.2.2).
    private static let reservedNames: Set<String> = [
        "te", "content-type", "content-length", "host", "hasleader", "token", "connection", "keep-alive",
        "proxy-connection", "transfer-encoding", "upgrade",
    ]
}
