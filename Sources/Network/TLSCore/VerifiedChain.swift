package import NIOCore
package import NIOSSL

/// Runs `ChainVerifier` for one connection as NIOSSL's verification callback, and keeps the result for
/// `HandshakeGuard`. It is used only on the connection's event loop.
package final class VerifiedChain {
    /// The CA file, which may change while the connection is open.
    let trust: Reloading<ChainVerifier>
    /// The authorities that the CA file had when the connection began.
    package let verifier: ChainVerifier
    /// The certificates that the peer has sent, its own certificate first.
    private(set) var certificates: [NIOSSLCertificate] = []
    /// The result of the verification, or nil if it has not run. It never runs for a resumed session.
    private(set) var verdict: Result<Void, TLSHandshakeError>?

    package init(trusting trust: Reloading<ChainVerifier>) {
        self.trust = trust
        verifier = trust.latest()
    }

    /// Verifies the peer's certificates. NIOSSL calls this method in place of BoringSSL's verifier.
    package func verify(_ certificates: [NIOSSLCertificate], _ promise: EventLoopPromise<NIOSSLVerificationResult>) {
        self.certificates = certificates
        do throws(TLSHandshakeError) {
            try verifier.verify(certificates)
            verdict = .success(())
            promise.succeed(.certificateVerified)
        } catch {
            verdict = .failure(error)
            promise.succeed(.failed)
        }
    }
}
