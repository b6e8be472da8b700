package import NIOCore
package import NIOSSL

/// The verification of one connection's peer. Used on the connection's event loop only.
package final class VerifiedChain {
    private let verifier: ChainVerifier
    /// What the peer has sent, its own certificate first.
    private(set) var certificates: [NIOSSLCertificate] = []
    /// Nil before the verification, which a resumed session leaves out.
    private(set) var verdict: Result<Void, TLSHandshakeError>?

    package init(_ verifier: ChainVerifier) { self.verifier = verifier }

    /// NIOSSL's callback, in place of BoringSSL's verifier.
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
