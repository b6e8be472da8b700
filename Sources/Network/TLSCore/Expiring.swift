internal import NIOSSL

/// A value that holds the certificates of one file, and reports their expiry for `ReloadStatus`.
protocol Expiring {
    /// The time at which the certificates need to be replaced, in seconds since 1970, or nil if there are none.
    var expiry: Int? { get }
}

extension PreparedContext: Expiring {
    /// The earliest expiry in the certificate chain, because a chain is invalid as soon as one of its certificates is.
    var expiry: Int? {
        configuration.certificateChain.compactMap { source in
            if case .certificate(let certificate) = source { certificate.notValidAfter } else { nil }
        }.min()
    }
}

extension ChainVerifier: Expiring {
    /// The time at which the next trusted authority expires. Authorities that have already expired count only if all
    /// have, because CA bundles keep old certificates.
    var expiry: Int? {
        let times = authorities.map(\.notValidAfter)
        let present = certificateTime()
        return times.filter { $0 > present }.min() ?? times.max()
    }
}
