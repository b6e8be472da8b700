package import Foundation

/// Whether a default revision bump has given `revision` since `start`. The manual promises 100,000 revisions for each
/// second since 2025.
package func isByTheClock(_ revision: Int64, since start: Date) -> Bool {
    let time: Date = Date(timeIntervalSince1970: 1_735_689_600 + Double(revision) / 100_000)
    return start <= time && time <= Date()
}
