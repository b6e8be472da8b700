/// A version of a server, a cluster or the storage, such as 3.7.0.
public struct SemanticVersion: Sendable, Hashable, Comparable, CustomStringConvertible {
    public var major: Int
    public var minor: Int
    public var patch: Int

    public init(major: Int, minor: Int, patch: Int = 0) {
        self.major = major
        self.minor = minor
        self.patch = patch
    }

    /// Reads `3.7.1`, and `3.7` as 3.7.0; a suffix such as `-rc.1` or `+build` is ignored.
    public init(parsing text: String) throws(MembershipError) {
        let core = text.prefix { $0 != "-" && $0 != "+" }
        let parts = core.split(separator: ".", omittingEmptySubsequences: false).map { UInt16($0) }
        guard (2...3).contains(parts.count), let major = parts[0], let minor = parts[1],
            let patch = parts.count == 3 ? parts[2] : 0
        else { throw .malformedVersion(text) }
        self.init(major: Int(major), minor: Int(minor), patch: Int(patch))
    }

    /// Parses the target of a downgrade in a client's request: `3.6`, or a full version, of which only major and minor
    /// count. As in etcd, a suffix is only valid after a full version.
    public init(downgradeTarget text: String) throws(MembershipError) {
        let core = text.prefix { $0 != "-" && $0 != "+" }
        guard core.count == text.count || core.count(where: { $0 == "." }) == 2 else { throw .malformedVersion(text) }
        self = try SemanticVersion(parsing: text).majorMinor
    }

    public static func < (a: SemanticVersion, b: SemanticVersion) -> Bool {
        (a.major, a.minor, a.patch) < (b.major, b.minor, b.patch)
    }

    /// The version of the cluster that a server of this version can form: its major and minor number.
    public var majorMinor: SemanticVersion { SemanticVersion(major: major, minor: minor) }

    /// The only valid downgrade target of this version: the previous minor version, or nil if there is none.
    public var downgradeTarget: SemanticVersion? {
        minor > 0 ? SemanticVersion(major: major, minor: minor - 1) : nil
    }

    public var description: String { "\(major).\(minor).\(patch)" }
}
