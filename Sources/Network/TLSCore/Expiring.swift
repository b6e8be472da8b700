internal import NIOSSL

/// Certificates that have been loaded from one file.
protocol Expiring {
    /// When they need to be replaced, in seconds since 1970; nil if there are none.
    var expiry: Int? { get }
}

extension PreparedContext: Expiring {
    /// A chain ends with the first of its certificates.
    var expiry: Int? {
        configuration.certificateChain.compactMap { source in
            if case .certificate(let certificate) = source { certificate.notValidAfter } else { nil }
        }.min()
    }
}

extension ChainVerifier: Expiring {
    /// The next authority to expire. One that has expired counts only if all have: bundles keep former ones.
    var expiry: Int? {
        let times = authorities.map(\.notValidAfter)
        let present = certificateTime()
        return times.filter { $0 > present }.min() ?? times.max()
    }
}
