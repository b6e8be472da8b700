/// The timeouts and retry periods of the S3 client. Pass a value to `S3Store` to change the defaults.
package struct S3Timeouts: Sendable {
    /// The slowest accepted transfer rate. A request's timeout is `silence` plus the time that its bytes need at this
    /// rate.
    static let leastBytesPerSecond: Int = 32 << 10

    /// The timeout for a connection on which no byte moves. It grows by this amount with each of the first retries.
    package var silence: Duration = .seconds(15)
    /// How long a request is retried if the store is busy or has stopped answering. Giving up would waste a restore or
    /// an upload.
    package var busy: Duration = .seconds(30)
    /// How long a request is retried if the store has never answered. A mistyped address is then more likely than an
    /// outage.
    package var unknown: Duration = .seconds(5)
    /// The timeout of each request to a provider of credentials.
    package var provider: Duration = .seconds(10)
    /// A request that is still being retried after this time causes a warning.
    package var unreported: Duration = .seconds(5)

    /// How long one part of a multipart upload is retried. Giving up would waste all the parts before it.
    var part: Duration { busy * 120 }

    package init() {}
}
