/// The versions that this server implements.
public enum ServerVersion {
    /// The version of etcd whose API this server implements.
    public static let etcd = SemanticVersion(major: 3, minor: 7, patch: 1)
    /// The first release whose backend holds the whole membership, and which has no v2 API.
    package static let withoutV2Requests = SemanticVersion(major: 3, minor: 6)
    /// The advice that tells an operator how to make the data of a newer etcd readable.
    package static let downgradeAdvice: String = "run `etcdctl downgrade enable \(etcd.major).\(etcd.minor)`"
    /// The cluster version that applies until all initial members have reported their versions.
    package static let undecided = SemanticVersion(major: 3, minor: 0)
}
