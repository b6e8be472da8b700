package import Base
package import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletTLS
internal import Platform

extension ServerConfiguration {
    private static let longestElection: UInt64 = 50_000

    /// Checks the settings as etcd does before it starts, with etcd's error texts where they are known.
    /// - Parameter fromFile: with a configuration file, client listeners do not require advertised URLs.
    package func validate(fromFile: Bool) throws(ValueError) {
        for urls in [listenPeerURLs, listenClientURLs, listenClientHTTPURLs, listenMetricsURLs] {
            try validateListeners(urls)
        }
        for url in listenClientHTTPURLs where listenClientURLs.contains(where: { $0.address == url.address }) {
            throw ValueError(
                "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url \(url)")
        }
        try validateAdvertised(initialAdvertisePeerURLs, "--initial-advertise-peer-urls")
        try validateAdvertised(advertiseClientURLs, "--advertise-client-urls")
        try validateDiscovery()
        try validateTicks()
        if explicit.contains("listen-client-urls") && !explicit.contains("advertise-client-urls") && !fromFile {
            throw ValueError("--advertise-client-urls is required when --listen-client-urls is set explicitly")
        }
        if enablesConsole && !grpcGateway { throw ValueError("--enable-console needs --enable-grpc-gateway") }
        try validateLimits()
        try validateSecurity()
        _ = try tokenOptions
        _ = try tracing.collector
    }

    /// Performs the checks of the TLS flags that need to read no files.
    private func validateSecurity() throws(ValueError) {
        do throws(TLSSetupError) {
            try clientTLS.validate()
            try peerTLS.validate()
            try metricsTLS.validate()
        } catch {
            throw ValueError(error.description)
        }
        if !clientSecurity.hasCertificate && !clientSecurity.autoTLS {
            if let url = (listenClientURLs + listenClientHTTPURLs).first(where: \.isSecure) {
                throw ValueError(
                    "TLS key/cert (--cert-file, --key-file) must be provided for client url \(url) with HTTPS scheme")
            }
            if listenMetricsURLs.contains(where: \.isSecure), !metricsSecurity.hasCertificate {
                throw ValueError(
                    "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url")
            }
        }
        // Refuse a CA file or a revocation list that would have no effect, because the operator would rely on it for
        // protection.
        if !metricsSecurity.trustedCAFile.isEmpty, !metricsSecurity.hasCertificate {
            throw ValueError("--metrics-trusted-ca-file needs --metrics-cert-file and --metrics-key-file")
        }
        if !metricsSecurity.crlFile.isEmpty, metricsSecurity.trustedCAFile.isEmpty {
            throw ValueError("--metrics-crl-file needs --metrics-trusted-ca-file")
        }
        if metricsSecurity.hasCertificate, !listenMetricsURLs.contains(where: \.isSecure) {
            throw ValueError("--metrics-cert-file needs an https URL in --listen-metrics-urls")
        }
        for url in listenPeerURLs where url.isSecure && !url.isUnixSocket {
            guard peerSecurity.hasCertificate || peerSecurity.autoTLS else {
                throw ValueError(
                    "cannot listen on TLS for \(url.address): KeyFile and CertFile are not presented "
                        + "(--peer-cert-file, --peer-key-file)")
            }
        }
        try clientPort.validate()
        try peerPort.validate()
    }

    private func validateTicks() throws(ValueError) {
        if heartbeatMilliseconds == 0 { throw ValueError("--heartbeat-interval must be >0 (set to 0ms)") }
        if electionMilliseconds == 0 { throw ValueError("--election-timeout must be >0 (set to 0ms)") }
        let (fivefold, overflow) = heartbeatMilliseconds.multipliedReportingOverflow(by: 5)
        if overflow || fivefold > electionMilliseconds {
            throw ValueError(
                "--election-timeout[\(electionMilliseconds)ms] should be at least as 5 times as "
                    + "--heartbeat-interval[\(heartbeatMilliseconds)ms]")
        }
        if electionMilliseconds > Self.longestElection {
            throw ValueError(
                "--election-timeout[\(electionMilliseconds)ms] is too long, and should be set less than "
                    + "\(Self.longestElection)ms")
        }
    }

    /// Requires each listen URL to have an IP address or `localhost`. A host name would have to be resolved, and its
    /// address could change.
    private func validateListeners(_ urls: [ServerURL]) throws(ValueError) {
        for url in urls where !url.isUnixSocket {
            guard url.host == "localhost" || IPAddress.isValid(url.host) else {
                throw ValueError("expected IP in URL for binding (\(url))")
            }
        }
    }

    private func validateAdvertised(_ urls: [ServerURL], _ flag: String) throws(ValueError) {
        for url in urls where !url.isUnixSocket && url.host.isEmpty {
            throw ValueError("\(flag) \"\(url)\" must be \"host:port\" (unexpected empty host (\(url)))")
        }
    }

    /// The history that automatic compaction keeps. As in etcd, a plain number means hours or revisions.
    package var historyRetention: HistoryRetention? {
        get throws(ValueError) {
            guard ["periodic", "revision"].contains(autoCompactionMode) else {
                throw ValueError("unknown auto-compaction-mode \"\(autoCompactionMode)\"; use periodic or revision")
            }
            if autoCompactionRetention.isEmpty { return nil }
            let isPeriodic = autoCompactionMode == "periodic"
            if let number = Int64(autoCompactionRetention), number >= 0 {
                if number == 0 { return nil }
                // Limits the period to avoid overflow; no process runs that long.
                return isPeriodic ? .period(.seconds(3600 * min(number, 1_000_000))) : .revisions(number)
            }
            guard let period = GoDuration.parse(autoCompactionRetention), period >= .zero else {
                throw ValueError(
                    "--auto-compaction-retention=\(autoCompactionRetention): neither a number nor a duration such as 30m"
                )
            }
            // In revision mode, etcd reads a duration's nanoseconds as a number of revisions.
            guard isPeriodic else { return period == .zero ? nil : .revisions(period.inNanoseconds) }
            // Raise the period to at least 1 ms. Automatic compaction counts in tenths of the period, and runs only
            // once per raft tick.
            return period == .zero ? nil : .period(max(period, .milliseconds(1)))
        }
    }

    private func validateLimits() throws(ValueError) {
        let slowest: UInt64 = 16 << 10
        if snapshotSendBytesPerSecond > 0 && snapshotSendBytesPerSecond < slowest {
            throw ValueError(
                "--snapshot-send-bytes-per-second must be 0 or at least \(slowest) "
                    + "(set to \(snapshotSendBytesPerSecond))")
        }
        if Int16(exactly: leaderPriority) == nil {
            throw ValueError("--leader-priority must be from \(Int16.min) to \(Int16.max) (set to \(leaderPriority))")
        }
        _ = try historyRetention
        if corruptCheckTime < .zero { throw ValueError("--corrupt-check-time must not be negative") }
        if compactHashCheckTime <= .zero { throw ValueError("--compact-hash-check-time must be >0") }
        if isOn(.leaseCheckpointPersist), !isOn(.leaseCheckpoint) {
            throw ValueError(
                "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint")
        }
    }
}

extension BinaryInteger {
    /// The value clamped to the range of `Int32`, so that limits can be added without overflow. No limited quantity
    /// reaches 2^31 - 1.
    var asLimit: Int { Int(Int32(clamping: self)) }
}
