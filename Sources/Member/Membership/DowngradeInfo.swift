internal import Base

/// The cluster's downgrade state. During a downgrade by one minor version, the operator replaces the members' binaries
/// with older ones.
public struct DowngradeInfo: Sendable, Hashable {
    public let isEnabled: Bool
    /// The target version as the log has it, such as `3.6.0`; empty if there is no downgrade.
    public let targetText: String

    /// No downgrade is in progress.
    public static let none = DowngradeInfo(isEnabled: false, targetText: "")

    /// - Parameter targetText: the text from the log or the record; ignored without a downgrade.
    public init(isEnabled: Bool, targetText: String) {
        self.isEnabled = isEnabled
        self.targetText = isEnabled ? targetText : ""
    }

    /// The target version; nil without a downgrade, and if the text is not a version.
    public var target: SemanticVersion? {
        isEnabled ? (try? SemanticVersion(parsing: targetText))?.majorMinor : nil
    }

    /// Decodes the record that is stored under key `downgrade` in bucket `cluster`.
    init?(_ document: JSON) {
        guard case .object = document else { return nil }
        self.init(
            isEnabled: document["enabled"] == .bool(true), targetText: document["target-version"]?.string ?? "")
    }

    var json: JSON {
        .object([.init("target-version", .string(targetText)), .init("enabled", .bool(isEnabled))])
    }
}
