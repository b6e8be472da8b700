/// How long the client of S3 waits.
package struct S3Patience: Sendable {
    /// A request may take as much longer than `silence` as its bytes need at this rate.
    static let leastBytesPerSecond: Int = 32 << 10

    /// For a connection on which no byte moves. Each further attempt waits as much longer.
    package var silence: Duration = .seconds(15)
    /// For a store that is busy, or stops answering: a failure would waste a restore or an upload.
    package var busy: Duration = .seconds(30)
    /// For a store that has never answered, which is more likely mistyped than away.
    package var unknown: Duration = .seconds(5)
    /// For each request to a provider of credentials.
    package var provider: Duration = .seconds(10)
    /// A request that is still repeated after this time is reported.
    package var unreported: Duration = .seconds(5)

    /// For one part of an upload, whose failure would waste all the parts before it.
    var part: Duration { busy * 120 }

    package init() {}
}
