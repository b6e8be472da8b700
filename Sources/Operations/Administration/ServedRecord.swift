internal import Base
internal import FoundationEssentials
internal import MartletClient

/// A Kubernetes ConfigMap that records that a cluster has already run under a Helm release's name. If all pods lose
/// their volumes, the record keeps them from bootstrapping an empty cluster. The ConfigMap belongs to no release, so no
/// rollback removes it.
package struct ServedRecord: Sendable {
    private let name: String
    private let namespace: String
    private let server: String
    /// The directory with the files `token` and `ca.crt` of the pod's service account.
    private let accountDirectory: String

    /// Reads the ConfigMap's name and the API server's address from a pod's environment variables. Returns nil if they
    /// are not all set.
    package init?(_ variables: [String: String]) {
        guard let name = variables["MARTLET_SERVED_RECORD_NAME"], let namespace = variables["NAMESPACE"],
            let directory = variables["MARTLET_ACCOUNT_DIR"], let host = variables["KUBERNETES_SERVICE_HOST"],
            let port = variables["KUBERNETES_SERVICE_PORT"]
        else { return nil }
        self.name = name
        self.namespace = namespace
        accountDirectory = directory
        server = "https://\(host.contains(":") ? "[\(host)]" : host):\(port)"
    }

    /// Creates the ConfigMap unless it exists. This uses a server-side apply, which a Role can permit for one name
    /// alone, unlike a plain creation.
    package func write() async throws {
        var settings: EtcdClient.Configuration = EtcdClient.Configuration(endpoints: [server])
        var tls: EtcdClient.TLS = EtcdClient.TLS()
        tls.trustedAuthoritiesFile = accountDirectory + "/ca.crt"
        settings.tls = tls
        // The token is read each time, because the kubelet replaces it before it expires.
        let token: String = try String(contentsOfFile: accountDirectory + "/token", encoding: .utf8).trimmingWhitespace
        // The label `app.kubernetes.io/instance` is left out, because Argo CD would then take the ConfigMap for a
        // leftover of its application.
        let labels: JSON = .object([.init("app.kubernetes.io/name", .string("martlet"))])
        let object: JSON = .object([
            .init("apiVersion", .string("v1")), .init("kind", .string("ConfigMap")),
            .init("metadata", .object([.init("name", .string(name)), .init("labels", labels)])),
            .init("data", .object([.init("name", .string(name))])),
        ])
        let response: MemberHTTP.Response = try await MemberHTTP(server, settings).send(
            "PATCH", "/api/v1/namespaces/\(namespace)/configmaps/\(name)?fieldManager=martlet&force=true",
            token: "Bearer \(token)", body: ("application/apply-patch+yaml", object.text))
        guard !(200..<300).contains(response.status) else { return }
        let message: String = (try? JSON.parse(response.body))?["message"]?.string ?? ""
        throw AdministrationError("the API server answers \(response.status) \(message)")
    }
}
