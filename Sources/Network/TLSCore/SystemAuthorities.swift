package import NIOSSL
internal import Platform
internal import Synchronization

/// Loads the certificate authorities that the machine trusts. Like Go, it reads the first readable file from a list of
/// standard CA bundles, and all files in the standard CA directories. The certificates are read on first use, and then
/// cached.
///
/// Usable from any thread.
package final class SystemAuthorities: Sendable {
    private static let usualFiles = [
        "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
        "/etc/pki/tls/cacert.pem", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/cert.pem",
    ]
    private static let usualDirectories = ["/etc/ssl/certs", "/etc/pki/tls/certs"]

    private let files: [String]
    private let directories: [String]
    private let disk: TLSFileSource
    private let kept = Mutex<[NIOSSLCertificate]?>(nil)

    /// - Parameter environment: the environment variables. `SSL_CERT_FILE` replaces the standard CA bundles.
    ///   `SSL_CERT_DIR` replaces the standard CA directories with a list that is separated by `:`.
    package init(files disk: TLSFileSource, environment: [String: String] = [:]) {
        func places(_ variable: String, _ usual: [String], _ separate: (String) -> [String]) -> [String] {
            guard let text = environment[variable], !text.isEmpty else { return usual }
            return separate(text)
        }
        self.disk = disk
        files = places("SSL_CERT_FILE", Self.usualFiles) { [$0] }
        directories = places("SSL_CERT_DIR", Self.usualDirectories) { $0.split(separator: ":").map(String.init) }
    }

    /// Returns the system's authorities without duplicates. The result is empty on a machine that has none, where no
    /// certificate is trusted. The first call blocks on the disk.
    /// - Throws: when files exist and none of them can be used.
    package func certificates() throws(TLSSetupError) -> [NIOSSLCertificate] {
        try kept.withLock { kept throws(TLSSetupError) in
            if let kept { return kept }
            let found = try read()
            kept = found
            return found
        }
    }

    private func read() throws(TLSSetupError) -> [NIOSSLCertificate] {
        var found = Found()
        for file in files where read(file, into: &found) { break }
        for directory in directories {
            do throws(DiskError) {
                // Read every entry, including the hash-named links to files in the same directory. Files without
                // certificates are ignored.
                for name in try disk.list(directory) { read("\(directory)/\(name)", into: &found) }
            } catch {
                if error.reason != .notFound { found.note("open \(directory): \(error.reason.text)") }
            }
        }
        if found.certificates.isEmpty, let failure = found.failure {
            throw TLSSetupError("the system's authorities cannot be read: \(failure)")
        }
        return found.certificates
    }

    private struct Found {
        var certificates: [NIOSSLCertificate] = []
        var known: Set<NIOSSLCertificate> = []
        var stamps: Set<FileStamp> = []
        /// The first error that occurred while reading the system's CA files.
        var failure: String?

        mutating func note(_ failure: String) { self.failure = self.failure ?? failure }
    }

    /// Adds the certificates in a file to `found`.
    /// - Returns: whether the file exists and can be read.
    @discardableResult
    private func read(_ path: String, into found: inout Found) -> Bool {
        let bytes: [UInt8]
        do throws(DiskError) {
            let stamp = try disk.stamp(path)
            guard found.stamps.insert(stamp).inserted else { return true }
            guard stamp.size <= TLSLimits.fileBytes else {
                found.note("\(path): more than \(TLSLimits.fileBytes) bytes")
                return false
            }
            bytes = try disk.read(path, Int(stamp.size))
        } catch {
            if error.reason != .notFound && error.reason != .isADirectory {
                found.note("open \(path): \(error.reason.text)")
            }
            return false
        }
        for certificate in (try? NIOSSLCertificate.fromPEMBytes(bytes)) ?? []
        where found.known.insert(certificate).inserted {
            found.certificates.append(certificate)
        }
        return true
    }
}
