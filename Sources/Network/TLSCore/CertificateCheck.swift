package import MartletPOSIX
package import NIOCore
internal import NIOSSL

/// Applies etcd's further rules to a peer's certificate after its chain has been verified: allowed names, revocation,
/// and whether the certificate matches the peer's host.
package struct CertificateCheck: Sendable {
    private let commonNames: [String]
    private let hostNames: [String]
    /// The check for revocations, at the handshake and afterwards. It is nil for a client without a listener.
    package let revoked: RevocationWatch?
    /// The DNS resolver for matching a certificate to the peer's address, or nil if the two need not match.
    private let names: NameService?
    /// The name or address for which the certificate must be valid, or nil to accept any. NIOSSL's host check is not
    /// used because it is laxer than Go's: a certificate for the connected IP address passes it, whatever name was
    /// dialled.
    var host: String?

    package init(_ settings: TLSSettings, revoked: RevocationWatch?, names: NameService?) {
        commonNames = settings.allowedCommonNames
        hostNames = settings.allowedHostNames
        self.revoked = revoked
        self.names = names
    }

    /// Runs all checks on the peer's certificate.
    /// - Parameter chain: the verification of the certificates that the peer has sent, or nil if there was none.
    /// - Returns: a future that fails with the reason if the certificate is refused.
    func run(_ certificate: NIOSSLCertificate, _ chain: VerifiedChain?, of channel: any Channel) -> EventLoopFuture<
        Void
    > {
        let address: SocketAddress? = channel.remoteAddress
        let eventLoop: any EventLoop = channel.eventLoop
        guard let revoked else { return checkNames(in: certificate, from: address, on: eventLoop) }
        return revoked.admit(channel, showing: chain?.certificates ?? [certificate], verifiedAs: chain)
            .flatMap { checkNames(in: certificate, from: address, on: eventLoop) }
    }

    private func checkNames(
        in certificate: NIOSSLCertificate, from address: SocketAddress?, on eventLoop: any EventLoop
    ) -> EventLoopFuture<Void> {
        do {
            let found = try CertificateNames(certificate)
            if let host, !found.match(host) {
                throw TLSHandshakeError(
                    found.hosts.isEmpty
                        ? "x509: certificate has no subject alternative name, but needs one for \(host)"
                        : "x509: certificate is valid for \(found.hosts.joined(separator: ", ")), not \(host)")
            }
            guard allows(found) else { throw TLSHandshakeError("client certificate authentication failed") }
            guard let names, let host = address?.ipAddress.flatMap(CertificateNames.address), !found.isValidEverywhere
            else {
                return eventLoop.makeSucceededVoidFuture()
            }
            if found.match(host) { return eventLoop.makeSucceededVoidFuture() }
            guard !found.dnsNames.isEmpty else {
                throw TLSHandshakeError(
                    "x509: certificate is valid for \(found.hosts.joined(separator: ", ")), not \(host)")
            }
            return found.belongs(to: host, by: names, on: eventLoop).flatMapThrowing { belongs in
                guard belongs else {
                    throw TLSHandshakeError("tls: \"\(host)\" does not match any of DNSNames \(found.dnsNames)")
                }
            }
        } catch {
            return eventLoop.makeFailedFuture(error)
        }
    }

    /// Returns whether the certificate has an allowed common name or host name. Common names are compared by bytes,
    /// because strings that are equal in Unicode may name different holders.
    private func allows(_ found: CertificateNames) -> Bool {
        if !commonNames.isEmpty { return commonNames.contains { $0.utf8.elementsEqual(found.commonName.utf8) } }
        return hostNames.isEmpty || hostNames.contains { found.match($0) }
    }
}

extension CertificateNames {
    var hosts: [String] { dnsNames + addresses }

    /// Whether the certificate names neither hosts nor addresses, so that the peer's address is not checked.
    var isValidEverywhere: Bool { dnsNames.isEmpty && addresses.isEmpty }

    /// The maximum number of concurrent DNS lookups of one certificate's names. Each lookup takes a thread.
    private static let mostLookups: Int = 16

    /// Returns whether one of the certificate's DNS names belongs to the IP address `host`. It tries a reverse lookup
    /// of the address and a forward lookup of each name, and succeeds at the first match. Wildcard names are compared
    /// only with the reverse lookup.
    package func belongs(to host: String, by service: NameService, on loop: any EventLoop) -> EventLoopFuture<Bool> {
        let verdict: EventLoopPromise<Bool> = loop.makePromise()
        @Sendable func ask(_ lookups: SharedLookups<[String]>, _ name: String) -> EventLoopFuture<[String]> {
            let answer: EventLoopPromise<[String]> = loop.makePromise()
            lookups.ask(name) { answer.succeed((try? $0.get()) ?? []) }
            return answer.futureResult
        }
        let plain: [String] = dnsNames.filter { !$0.hasPrefix("*.") }
        @Sendable func resolve(_ index: Int) -> EventLoopFuture<Bool> {
            guard index < plain.count else { return loop.makeSucceededFuture(false) }
            return ask(service.addresses, plain[index]).flatMap { found in
                found.contains { Self.address($0) == Self.address(host) }
                    ? loop.makeSucceededFuture(true) : resolve(index + Self.mostLookups)
            }
        }
        let answers: [EventLoopFuture<Bool>] =
            [ask(service.names, host).map { $0.contains(where: covers) }] + (0..<Self.mostLookups).map(resolve)
        EventLoopFuture.andAllComplete(answers.map { $0.map { if $0 { verdict.succeed(true) } } }, on: loop)
            .whenComplete { _ in verdict.succeed(false) }
        return verdict.futureResult
    }

    private func covers(_ hostName: String) -> Bool {
        let own: Substring = hostName.dropLast(hostName.hasSuffix(".") ? 1 : 0)
        return own.utf8.allSatisfy { $0 < 0x80 }
            && dnsNames.contains { $0 == own || ($0.hasPrefix("*.") && own.hasSuffix($0.dropFirst())) }
    }
}
