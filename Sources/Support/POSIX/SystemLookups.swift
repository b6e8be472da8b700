internal import CMartletResolv

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Musl
#endif

/// The C library's name lookups, extended so that they find every name that Go's resolver finds. All of them block, so
/// call them through ``NameService``.
package enum SystemLookups {
    typealias Found<Element> = Result<[Element], NameServiceError>

    private typealias Texts = (all: [String], canonicalName: String)

    private static let unknown: String = NameServiceError.unknown
    private static let unanswered: String = "no answer from the name servers of /etc/resolv.conf"
    /// EAI_NODATA, which <netdb.h> declares only with GNU extensions.
    private static let hostWithoutAddress: CInt = -5
    /// The size of an SRV record's priority, weight and port, which precede its target.
    private static let serviceDataHead: Int = 6

    /// Returns the numeric addresses of a host, in the order in which Go dials them.
    static func addresses(of host: String) -> Found<String> {
        if bytes(of: host) != nil { return texts(of: host, flags: NI_NUMERICHOST).map(\.all) }
        // Search /etc/hosts here, because glibc matches a name only if both the query and the entry have a final dot,
        // or neither has.
        let sources: [String] = hostSources(inSwitch: contents(of: "/etc/nsswitch.conf"))
        let listed: [String] = sources.contains("files") ? addresses(of: host, inHosts: contents(of: "/etc/hosts")) : []
        let found: Found<String> =
            sources.first == "files" && !listed.isEmpty
            ? .success(listed) : resolve(host).flatMapError { listed.isEmpty ? .failure($0) : .success(listed) }
        return found.map(DestinationOrder.sorted)
    }

    /// Resolves a host through glibc. If that finds nothing, retries IPv4 and IPv6 separately, to find what Go would.
    /// glibc asks for both at once, and stops at a name server that answers either query. Go instead sends the
    /// unanswered query to the next server.
    private static func resolve(_ host: String) -> Found<String> {
        var isAnswered: Bool = false
        var found: Found<String> = search(host) { name in
            let both: Result<Texts, NameServiceError> = texts(of: name, flags: NI_NUMERICHOST)
            if case .failure(let error) = both, error.isUnknownHost { isAnswered = true }
            return both.map { inEarlierDomain(name, than: $0) ?? $0 }.map { $0.all + missingFamily(of: $0) }
        }
        for family in [AF_INET, AF_INET6] where isAnswered && hasSeveralServers {
            found = found.flatMapError { error in
                search(host) { texts(of: $0, family: family, flags: NI_NUMERICHOST).map(\.all) }
                    .mapError { error.isUnknownHost ? $0 : error }
            }
        }
        return found
    }

    /// Checks whether glibc skipped a search domain that has the host, and returns the addresses in that domain, or
    /// nil. glibc skips a domain if the first name server fails for either IPv4 or IPv6, and may then find a different
    /// host in a later domain. To detect that, this repeats the search for IPv4 only.
    private static func inEarlierDomain(_ name: String, than found: Texts) -> Texts? {
        let isSearched: Bool = !name.contains(".") || found.canonicalName.hasPrefix(name + ".")
        guard isSearched, hasSeveralServers, found.canonicalName != name, case let domains = searchDomains(),
            domains.count > 1, found.canonicalName != "\(name).\(domains[0])",
            let again = try? texts(of: name, family: AF_INET, flags: NI_NUMERICHOST).get()
        else { return nil }
        func place(_ texts: Texts) -> Int? { domains.firstIndex { texts.canonicalName == "\(name).\($0)" } }
        // Prefer `found` to the IPv4-only result if it is from an earlier search domain, where the host has only IPv6.
        return again.canonicalName != found.canonicalName && place(again) ?? 0 <= place(found) ?? 0 ? again : nil
    }

    /// Returns the addresses of the family (IPv4 or IPv6) that `found` lacks. Most names have no IPv6 address, so IPv6
    /// is queried only if none of the IPv4 addresses has a route.
    private static func missingFamily(of found: Texts) -> [String] {
        let ipv6: Int = found.all.count { $0.contains(":") }
        guard hasSeveralServers,
            ipv6 == found.all.count || (ipv6 == 0 && found.all.allSatisfy { DestinationOrder.source(for: $0) == nil })
        else { return [] }
        // Query the canonical name as an absolute name: another search could end at a host of another domain.
        let name: String = found.canonicalName + (found.canonicalName.hasSuffix(".") ? "" : ".")
        return (try? texts(of: name, family: ipv6 == 0 ? AF_INET6 : AF_INET, flags: NI_NUMERICHOST).get().all) ?? []
    }

    private static var hasSeveralServers: Bool { martlet_resolver_state().pointee.nscount > 1 }

    static func serviceRecords(of name: String) -> Found<ServiceRecord> {
        search(name) { query($0, records(in:), type: ns_t_srv) }
    }

    /// Returns the host names of an address. `getnameinfo` is the last resort: it returns only the first name, but it
    /// is the only call that asks the modules of nsswitch.conf.
    static func names(of address: String) -> Found<String> {
        let listed: [String] = names(of: address, inHosts: contents(of: "/etc/hosts"))
        guard listed.isEmpty else { return .success(listed) }
        return query(reverseName(of: address) ?? ".", names(in:), type: ns_t_ptr)
            .flatMapError { _ in texts(of: address, flags: NI_NAMEREQD).map(\.all) }
    }

    /// Looks up `name`, and on failure tries each later search domain explicitly. glibc ends its own search at a domain
    /// that is refused or gets no answer, and its error does not say so.
    private static func search<Element>(_ name: String, _ lookUp: (String) -> Found<Element>) -> Found<Element> {
        lookUp(name).flatMapError { error in
            var failure: NameServiceError = error
            for domain in searchDomains().dropFirst() where !name.hasSuffix(".") {
                switch lookUp("\(name).\(domain)" + (domain.hasSuffix(".") ? "" : ".")) {
                case .success(let found): return .success(found)
                // Prefer any other error to "unknown host": the name may exist in a domain whose lookup failed.
                case .failure(let other): if failure.isUnknownHost { failure.reason = other.reason }
                }
            }
            return .failure(failure)
        }
    }

    /// Returns the DNS search domains. They come from glibc's resolver state, which reflects `LOCALDOMAIN` and the
    /// machine's host name. That state holds only six domains, so a longer list is read from /etc/resolv.conf.
    private static func searchDomains() -> [String] {
        let first: [String] = (0...).lazy.map(martlet_search_domain).prefix { $0 != nil }
            .compactMap { $0.map { String(cString: $0) } }
        let line: [String] = lines(of: contents(of: "/etc/resolv.conf")).last { $0.first == "search" } ?? []
        return line.dropFirst().starts(with: first) ? Array(line.dropFirst()) : first
    }

    private static func contents(of path: String) -> [UInt8] { (try? SystemFiles.read(path, limit: .max)) ?? [] }

    /// Calls `getaddrinfo`, and returns each address as text, together with the host's canonical name.
    /// - Parameter flags: the flags with which `getnameinfo` formats each address.
    private static func texts(
        of host: String, family: CInt = AF_UNSPEC, flags: CInt
    ) -> Result<Texts, NameServiceError> {
        var hints: addrinfo = addrinfo()
        hints.ai_family = family
        hints.ai_flags = AI_CANONNAME
        hints.ai_socktype = martlet_stream_socket
        // SAFETY: on success `list` is a linked list that stays valid until `freeaddrinfo`.
        var list: UnsafeMutablePointer<addrinfo>?
        let status: CInt = getaddrinfo(host, nil, &hints, &list)
        guard status == 0, let head = list else {
            let reason: String? = [EAI_NONAME: unknown, hostWithoutAddress: unknown, EAI_AGAIN: unanswered][status]
            return .failure(NameServiceError(name: host, reason: reason ?? String(cString: gai_strerror(status))))
        }
        defer { freeaddrinfo(head) }
        let found: [String] = sequence(first: head.pointee) { $0.ai_next?.pointee }.compactMap {
            text(of: $0, flags: flags)
        }
        guard !found.isEmpty else { return .failure(NameServiceError(name: host, reason: unknown)) }
        return .success((found, head.pointee.ai_canonname.map { String(cString: $0) } ?? host))
    }

    static func text(of entry: addrinfo, flags: CInt) -> String? {
        var name: [CChar] = [CChar](repeating: 0, count: Int(NI_MAXHOST))
        let status: CInt = getnameinfo(entry.ai_addr, entry.ai_addrlen, &name, socklen_t(name.count), nil, 0, flags)
        return status == 0 ? text(name) : nil
    }

    private static func query<Element>(
        _ name: String, _ read: (ArraySlice<UInt8>) -> [Element]?, type: ns_type
    ) -> Found<Element> {
        var answer: [UInt8] = [UInt8](repeating: 0, count: Int(NS_MAXMSG))
        let length: CInt = res_search(name, CInt(ns_c_in.rawValue), CInt(type.rawValue), &answer, CInt(answer.count))
        let found: [Element]? = length < 0 ? nil : read(answer.prefix(Int(length)))
        if let found, !found.isEmpty { return .success(found) }
        let code: CInt = length < 0 ? __h_errno_location().pointee : found == nil ? NO_RECOVERY : NO_DATA
        let reason: String? = [HOST_NOT_FOUND: unknown, NO_DATA: unknown, TRY_AGAIN: unanswered][code]
        return .failure(NameServiceError(name: name, reason: reason ?? "server misbehaving"))
    }

    // MARK: Formats

    /// The SRV records in the answer section of a DNS message; nil if the bytes are not such a message.
    package static func records(in message: ArraySlice<UInt8>) -> [ServiceRecord]? {
        answers(in: message, type: ns_t_srv, headBytes: serviceDataHead)?.map { head, name in
            func number(_ at: Int) -> UInt16 { UInt16(head[at]) << 8 | UInt16(head[at + 1]) }
            return ServiceRecord(priority: number(0), weight: number(2), port: number(4), target: name)
        }
    }

    /// Returns the names in the PTR records of a DNS message, or nil if the message is invalid. A name with an escape
    /// is left out, because a dot within a label must not match a wildcard.
    package static func names(in message: ArraySlice<UInt8>) -> [String]? {
        answers(in: message, type: ns_t_ptr, headBytes: 0)?.map(\.name).filter { !$0.contains("\\") }
    }

    /// Parses the answer records of one type whose data are `headBytes` fixed bytes followed by a domain name.
    private static func answers(
        in message: ArraySlice<UInt8>, type: ns_type, headBytes: Int
    ) -> [(head: [UInt8], name: String)]? {
        // SAFETY: libc reads between `start` and `end`; `ns_parserr` checks that a record's data are between them.
        message.withUnsafeBufferPointer { bytes in
            var parsed: ns_msg = ns_msg()
            guard let start = bytes.baseAddress, ns_initparse(start, CInt(bytes.count), &parsed) == 0 else {
                return nil
            }
            let end = start + bytes.count
            var found: [(head: [UInt8], name: String)] = []
            for i in 0..<CInt(parsed._counts.1) {
                var record: ns_rr = ns_rr()
                guard ns_parserr(&parsed, ns_s_an, i, &record) == 0 else { return nil }
                // The answer section also contains the aliases (CNAME) that were followed.
                guard record.type == UInt16(type.rawValue) else { continue }
                guard let data = record.rdata, record.rdlength > headBytes else { return nil }
                var name: [CChar] = [CChar](repeating: 0, count: Int(NS_MAXDNAME))
                guard dn_expand(start, end, data + headBytes, &name, CInt(name.count)) >= 0 else { return nil }
                found.append(((0..<headBytes).map { data[$0] }, text(name)))
            }
            return found
        }
    }

    /// Returns all names that a hosts(5) file lists for an address, from all of its lines.
    package static func names(of address: String, inHosts file: [UInt8]) -> [String] {
        guard let wanted = bytes(of: address) else { return [] }
        return lines(of: file).filter { $0.first.flatMap(bytes(of:)) == wanted }.flatMap { $0.dropFirst() }
    }

    /// Returns all addresses that a hosts(5) file lists for a name. As in Go, the comparison ignores case, and ignores
    /// the final dot of a name that has several labels.
    package static func addresses(of host: String, inHosts file: [UInt8]) -> [String] {
        let dot: UInt8 = UInt8(ascii: ".")
        func key(_ name: ArraySlice<UInt8>) -> some Sequence<UInt8> {
            let bare: ArraySlice<UInt8> = name.last == dot && name.dropLast().contains(dot) ? name.dropLast() : name
            return bare.lazy.map { (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains($0) ? $0 | 0x20 : $0 }
        }
        let wanted: [UInt8] = Array(key(ArraySlice(host.utf8)))
        // An ad-blocking hosts file can have 100,000 lines, so parse only the lines that contain the name.
        let candidates = file.split(separator: UInt8(ascii: "\n")).lazy.filter { line in
            line.indices.contains { line[$0...].starts(with: wanted) { $0 | 0x20 == $1 | 0x20 } }
        }
        return words(of: Array(candidates.joined(separator: [UInt8(ascii: "\n")]))).filter {
            $0.dropFirst().contains { key($0).elementsEqual(wanted) }
        }
        .map { String(decoding: $0[0], as: UTF8.self) }.filter { bytes(of: $0) != nil }
    }

    /// Returns `files` and `dns` in the order of the `hosts` line of nsswitch.conf(5), or both if there is no such
    /// line.
    package static func hostSources(inSwitch file: [UInt8]) -> [String] {
        let spaced: [UInt8] = file.map { ":[]".utf8.contains($0) ? UInt8(ascii: " ") : $0 }
        let sources: [String] = ["files", "dns"]
        guard let line = lines(of: spaced).last(where: { $0.first == "hosts" }), line.count > 1 else { return sources }
        return line.filter(sources.contains)
    }

    private static func lines(of file: [UInt8]) -> [[String]] {
        words(of: file).map { $0.map { String(decoding: $0, as: UTF8.self) } }
    }

    /// The words of each line, without comments.
    private static func words(of file: [UInt8]) -> [[ArraySlice<UInt8>]] {
        file.split(separator: UInt8(ascii: "\n")).map { line in
            line.prefix { $0 != UInt8(ascii: "#") }.split { $0 <= UInt8(ascii: " ") }
        }
    }

    /// Returns the DNS name under which an address's PTR records are stored (RFC 1035 section 3.5, RFC 3596 section
    /// 2.5).
    package static func reverseName(of address: String) -> String? {
        guard let bytes = bytes(of: address)?.reversed() else { return nil }
        if bytes.count == 4 { return bytes.map { "\($0)." }.joined() + "in-addr.arpa." }
        return bytes.map { "\(String($0 & 15, radix: 16)).\(String($0 >> 4, radix: 16))." }.joined() + "ip6.arpa."
    }

    /// Parses a numeric address into 4 bytes for IPv4, including IPv4-mapped IPv6, and otherwise 16 bytes. Returns nil
    /// if the text is not an address.
    package static func bytes(of address: String) -> [UInt8]? {
        var bytes: [UInt8] = [UInt8](repeating: 0, count: 16)
        if inet_pton(AF_INET, address, &bytes) == 1 { return Array(bytes[..<4]) }
        guard inet_pton(AF_INET6, String(address.prefix { $0 != "%" }), &bytes) == 1 else { return nil }
        return bytes.starts(with: [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255]) ? Array(bytes[12...]) : bytes
    }

    private static func text(_ name: [CChar]) -> String {
        String(decoding: name.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }
}
