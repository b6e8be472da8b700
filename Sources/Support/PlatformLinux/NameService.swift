internal import CMartletResolv
internal import Glibc

/// A DNS record of type SRV (RFC 2782).
public struct ServiceRecord: Sendable, Hashable {
    public var priority: UInt16
    public var weight: UInt16
    public var port: UInt16
    /// The host name without the trailing dot.
    public var target: String

    public init(priority: UInt16, weight: UInt16, port: UInt16, target: String) {
        self.priority = priority
        self.weight = weight
        self.port = port
        self.target = target
    }
}

/// A name that could not be looked up.
public struct NameServiceError: Error, Sendable, Equatable, CustomStringConvertible {
    public var name: String
    public var reason: String

    public init(name: String, reason: String) {
        self.name = name
        self.reason = reason
    }

    public var description: String { "lookup \(name): \(reason)" }
}

/// DNS lookups with the servers, search domains and timeouts of /etc/resolv.conf. Every call blocks its thread, for
/// some seconds if no server responds.
public enum NameService {
    /// The SRV records of a name, by ascending priority, then descending weight; never empty.
    public static func serviceRecords(of name: String) throws(NameServiceError) -> [ServiceRecord] {
        let state = res_state.allocate(capacity: 1)
        defer { state.deallocate() }
        // SAFETY: `state` has room for one C structure, for which all bits zero is a valid value. It is closed before
        // its memory is freed, and `answer` outlives the call that writes at most `count` bytes into it.
        UnsafeMutableRawPointer(state).initializeMemory(
            as: UInt8.self, repeating: 0, count: MemoryLayout<res_state.Pointee>.size)
        guard __res_ninit(state) == 0 else {
            throw NameServiceError(name: name, reason: "cannot read /etc/resolv.conf")
        }
        defer { __res_nclose(state) }
        var answer = [UInt8](repeating: 0, count: Int(NS_MAXMSG))
        let length = res_nsearch(
            state, name, CInt(ns_c_in.rawValue), CInt(ns_t_srv.rawValue), &answer, CInt(answer.count))
        guard length >= 0 else {
            throw NameServiceError(name: name, reason: reason(resolver: state.pointee.res_h_errno))
        }
        guard let records = records(in: answer.prefix(Int(length))) else {
            throw NameServiceError(name: name, reason: "the server's answer cannot be read")
        }
        guard !records.isEmpty else { throw NameServiceError(name: name, reason: "no such host") }
        return records.sorted {
            ($0.priority, $1.weight, $0.target, $0.port) < ($1.priority, $0.weight, $1.target, $1.port)
        }
    }

    /// The SRV records in the answer section of a DNS message; nil if the bytes are not such a message.
    package static func records(in message: ArraySlice<UInt8>) -> [ServiceRecord]? {
        let bytes = Array(message)
        return bytes.withUnsafeBufferPointer { bytes in
            guard let start = bytes.baseAddress else { return nil }
            // SAFETY: libc reads between `start` and `end`, which `bytes` keeps alive; `ns_parserr` checks that a
            // record's data are between them.
            let end = start + bytes.count
            var parsed = ns_msg()
            guard ns_initparse(start, CInt(bytes.count), &parsed) == 0 else { return nil }
            var records: [ServiceRecord] = []
            for i in 0..<CInt(parsed._counts.1) {
                var record = ns_rr()
                guard ns_parserr(&parsed, ns_s_an, i, &record) == 0 else { return nil }
                // The answer section also contains the aliases (CNAME) that were followed.
                guard record.type == UInt16(ns_t_srv.rawValue) else { continue }
                guard let data = record.rdata, record.rdlength > serviceDataHead else { return nil }
                var name = [CChar](repeating: 0, count: Int(NS_MAXDNAME))
                guard dn_expand(start, end, data + serviceDataHead, &name, CInt(name.count)) >= 0 else { return nil }
                records.append(
                    ServiceRecord(
                        priority: UInt16(data[0]) << 8 | UInt16(data[1]),
                        weight: UInt16(data[2]) << 8 | UInt16(data[3]), port: UInt16(data[4]) << 8 | UInt16(data[5]),
                        target: String(decoding: name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)))
            }
            return records
        }
    }

    /// The size of priority, weight and port, which precede the target.
    private static let serviceDataHead = 6

    private static func reason(resolver error: CInt) -> String {
        switch error {
        case HOST_NOT_FOUND, NO_DATA: "no such host"
        case TRY_AGAIN: "no answer from the name servers of /etc/resolv.conf"
        default: "server misbehaving"
        }
    }

    /// The numeric address of a host: the lowest IPv4 address, or the lowest IPv6 address if it has no IPv4 address.
    public static func address(of host: String) throws(NameServiceError) -> String {
        var hints = addrinfo()
        hints.ai_socktype = CInt(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        let status = getaddrinfo(host, nil, &hints, &list)
        // SAFETY: on success `list` is a linked list that stays valid until `freeaddrinfo`.
        guard status == 0, let head = list else {
            throw NameServiceError(name: host, reason: reason(addresses: status))
        }
        defer { freeaddrinfo(head) }
        var found: [(isIPv6: Bool, text: String)] = []
        for info in sequence(first: head, next: { $0.pointee.ai_next }) {
            var text = [CChar](repeating: 0, count: Int(NI_MAXHOST))
            let named = getnameinfo(
                info.pointee.ai_addr, info.pointee.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST)
            guard named == 0 else { continue }
            found.append(
                (
                    info.pointee.ai_family == AF_INET6,
                    String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
                ))
        }
        let lowest = found.min { ($0.isIPv6 ? 1 : 0, $0.text) < ($1.isIPv6 ? 1 : 0, $1.text) }
        guard let lowest else { throw NameServiceError(name: host, reason: "no such host") }
        return lowest.text
    }

    /// EAI_NODATA, which <netdb.h> declares only with GNU extensions.
    private static let hostWithoutAddress: CInt = -5

    private static func reason(addresses status: CInt) -> String {
        switch status {
        case EAI_NONAME, hostWithoutAddress: "no such host"
        case EAI_AGAIN: "no answer from the name servers of /etc/resolv.conf"
        default: String(cString: gai_strerror(status))
        }
    }
}
