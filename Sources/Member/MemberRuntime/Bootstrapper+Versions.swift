internal import MartletBackend
internal import MartletMemberCore
internal import MartletMembership
internal import Platform

/// An existing backend file, its schema and its version.
struct ExistingBackend {
    var file: BackendFile
    var schema: BackendSchema
    var version: DirectoryVersion
}

/// The versions of etcd, or of Martlet, that have written a data directory. See docs/operating/migrate.md.
struct DirectoryVersion: Equatable {
    /// The cluster version; nil if none has been agreed on.
    var cluster: SemanticVersion?
    /// The schema version of the backend file; nil if it cannot be determined.
    var storage: SemanticVersion?
    var isBootstrappedByMartlet: Bool

    static let oldest = SemanticVersion(major: 3, minor: 4)
    static let modern = ServerVersion.withoutV2Requests

    init(_ schema: BackendSchema) throws(MembershipError) {
        cluster = try schema.clusterVersion.map { text throws(MembershipError) in try SemanticVersion(parsing: text) }
        // A leader sets the cluster version to `undecided` while an initial member has not reported its version. That
        // value says nothing about which version wrote the data directory.
        if cluster == ServerVersion.undecided { cluster = nil }
        isBootstrappedByMartlet = schema.creatorVersion != nil
        if let text = schema.storageVersion {
            storage = try SemanticVersion(parsing: text)
        } else if schema.hasTerm {
            storage = SemanticVersion(major: 3, minor: 5)
        } else {
            storage = nil
        }
    }

    /// The cluster version to assume. If none has been agreed on, it is chosen so that the binary that wrote the
    /// directory can use it again.
    var assumed: SemanticVersion {
        if let cluster { return cluster.majorMinor }
        if isBootstrappedByMartlet { return ServerVersion.etcd.majorMinor }
        return storage?.majorMinor ?? Self.oldest
    }

    var isNewer: Bool { [cluster, storage].contains { ($0 ?? Self.oldest).majorMinor > ServerVersion.etcd } }

    /// Returns why a server of version `own` must not use the directory, or nil if it may. The text is etcd's where
    /// etcd has such an error.
    func refusal(by own: SemanticVersion) -> String? {
        if let cluster, cluster.majorMinor > own.majorMinor {
            return "invalid downgrade; server version is lower than determined cluster version: this server is \(own), "
                + "the cluster in the data directory is \(cluster)"
        }
        if let storage, storage.majorMinor > own.majorMinor {
            return "version \"\(storage)\" is not supported: this server reads storage versions up to \(own.majorMinor)"
        }
        if let cluster, cluster < Self.oldest {
            return "version \"\(cluster)\" is not supported: take the cluster to \(Self.oldest) with etcd first"
        }
        return nil
    }
}

extension Bootstrapper {
    /// Opens the backend file, if there is one, and checks which version wrote it, before anything in the directory is
    /// changed.
    mutating func openExistingBackend() throws(MemberError) -> ExistingBackend? {
        let exists = try attempt("use the data directory") { try disk.exists(configuration.backendPath) }
        guard exists else { return nil }
        return try inspect(try openBackendFile())
    }

    func inspect(_ file: BackendFile) throws(MemberError) -> ExistingBackend {
        let schema: BackendSchema
        let version: DirectoryVersion
        do {
            schema = try file.schema()
            version = try DirectoryVersion(schema)
        } catch {
            throw MemberError(.corruption, "cannot read \(configuration.backendPath): \(error)")
        }
        if let reason = version.refusal(by: ServerVersion.etcd) {
            throw MemberError(
                .dataDirectory,
                "\(reason); nothing in \(configuration.dataDirectory) has been changed; start it with a server of that "
                    + "version" + (version.isNewer ? ", and \(ServerVersion.downgradeAdvice)" : ""))
        }
        return ExistingBackend(file: file, schema: schema, version: version)
    }
}
