internal import MartletMVCC
internal import MartletPlatformLinux
internal import Platform

/// The default revision of a restored cluster: `BumpRule` with this machine's clock.
package enum RevisionBump {
    /// The revision that the clock gives now.
    package static var clockRevision: Int64 { BumpRule.revision(atUnixMilliseconds: LinuxClock().unixMilliseconds()) }

    /// Returns the revision at which a new cluster starts.
    /// - Parameters:
    ///   - known: the highest revision that the data know.
    ///   - byClock: the revision that the clock gives.
    package static func start(above known: Int64, byClock: Int64 = clockRevision) -> Int64 {
        BumpRule.start(above: known, byClock: byClock)
    }
}
