internal import FoundationEssentials
package import MartletClient
package import MartletEtcdProto
internal import MartletTenancy
internal import SwiftProtobuf

/// The status, metrics and certificates of a cluster's members, collected for `martletctl doctor` without changing
/// anything. Call `findings` to evaluate them.
package struct Examination: Sendable {
    /// What is known about one member, or about one endpoint if the members could not be listed.
    package struct Subject: Sendable {
        /// The member's name, or else its ID or its endpoint.
        package var name: String
        package var id: UInt64 = 0
        package var isLearner: Bool = false
        package var hasStarted: Bool = true
        /// The member's status, or nil if it does not answer.
        package var status: Etcdserverpb_StatusResponse?
        /// The reason why `status` is nil.
        package var failure: String = ""
        package var metrics: MetricSamples?
        /// The reason why the member serves no linearizable read, although it reports a status.
        package var readFailure: String?
        /// Whether the member serves the v2 API. It is nil if the member's release has that API, and its HTTP endpoints
        /// do not show whether it is enabled.
        package var servesV2: Bool? = false

        package init(name: String) { self.name = name }

        /// The member's quota in bytes. It is less than 1 if the member has none, or does not tell it.
        var quota: Double { metrics?["etcd_server_quota_backend_bytes"] ?? Double(status?.dbSizeQuota ?? 0) }

        /// Whether the member knows a leader, or nil if it gives neither a status nor metrics.
        var knowsLeader: Bool? { status.map { $0.leader != 0 } ?? metrics?["etcd_server_has_leader"].map { $0 == 1 } }
    }

    package struct Certificate: Sendable {
        package var place: String
        /// The certificate's expiry in seconds since 1970, or nil if the certificate could not be read.
        package var expiry: Int?

        package init(place: String, expiry: Int?) {
            self.place = place
            self.expiry = expiry
        }
    }

    package var subjects: [Subject] = []
    /// Whether any endpoint has returned the member list. If none has, `subjects` describes the endpoints instead of
    /// the members.
    package var knowsMembers: Bool = true
    /// A raft index that was committed before the members were asked for their status. Lag is measured against it, so
    /// that writes during the examination do not look like lag.
    package var committedIndex: UInt64 = 0
    package var certificates: [Certificate] = []
    /// Each endpoint's answers about the state that all members should share.
    package var views: [View] = []
    /// Whether the store has the key with which kube-apiserver times its compactions, whatever its prefix is.
    package var holdsKubernetes: Bool = false
    /// Whether the store has a key that is meant to define a tenant. Members that know tenants report them themselves.
    package var holdsTenantDefinitions: Bool = false
    /// The tenants that the store defines. The table is empty if the user may not read the definitions.
    var tenants: TenantTable = TenantTable()
    /// The roles that have the tenants' names, or nil if they could not be read.
    var tenantRoles: [RolePermissions]? = []

    package init() {}

    /// Queries all members of the cluster.
    /// - Parameters:
    ///   - settings: the endpoints, TLS settings and timeout, as for ``MemberHTTP``.
    ///   - httpEndpoints: further URLs with `/metrics`, for members that do not serve it at their client URLs.
    ///   - connect: returns a running client for one endpoint.
    package init(
        _ client: EtcdClient, _ settings: EtcdClient.Configuration, httpEndpoints: [String] = [],
        connect: @escaping @Sendable (_ endpoint: String) throws -> EtcdClient
    ) async throws {
        var members: [Etcdserverpb_Member] = []
        do {
            let list: Etcdserverpb_MemberListResponse = try await client.call(
                "Cluster/MemberList", Etcdserverpb_MemberListRequest(), as: .local)
            members = list.members
        } catch let error as ClientError where error.isTransient {
            knowsMembers = false
        }
        // The given endpoints are asked too, because the URLs that members advertise may not be reachable from here.
        var endpoints: [String] = settings.endpoints
        for url in members.flatMap(\.clientUrls) where !endpoints.contains(url) { endpoints.append(url) }
        let first: [Contact] = await Self.each(endpoints) { await Contact($0, settings, connect) }
        committedIndex = first.compactMap { $0.status?.raftIndex }.max() ?? 0
        var wanted: [(Subject, Contact?)] = members.map { member in
            var subject: Subject = Subject(name: member.name.isEmpty ? String(member.id, radix: 16) : member.name)
            subject.id = member.id
            subject.isLearner = member.isLearner
            subject.hasStarted = !member.name.isEmpty
            subject.failure = "its client URLs lead to another member"
            let answering: Contact? = first.first { $0.status?.header.memberID == member.id }
            return (subject, answering ?? first.first { $0.status == nil && member.clientUrls.contains($0.endpoint) })
        }
        if !knowsMembers { wanted = first.map { (Subject(name: $0.endpoint), $0) } }
        async let shared: [View] = Self.views(of: first)
        subjects = await Self.each(wanted) { await Self.complete($0, by: $1, settings) }
        for case let page? in await Self.each(httpEndpoints, { await Self.metrics(at: $0, settings) }) {
            let id: String? = page.label("server_id", of: "etcd_server_id")
            guard let place = subjects.firstIndex(where: { String($0.id, radix: 16) == id }) else { continue }
            subjects[place].metrics = page
        }
        views = await shared
        for (place, (_, contact)) in wanted.enumerated() {
            subjects[place].readFailure = views.first { $0.endpoint == contact?.endpoint }?.readFailure
        }
        if let reader = first.first(where: { one in views.contains { $0.endpoint == one.endpoint && $0.serves } }) {
            holdsKubernetes = (try? await reader.client?.range((Data("compact_rev_key".utf8), Data())))?.count == 1
            if let client = reader.client { await readTenants(at: client) }
        } else {
            tenantRoles = nil
        }
        await readCertificates(
            at: members.isEmpty ? endpoints.map { [$0] } : members.map { $0.clientUrls + $0.peerUrls }, settings)
    }

    private mutating func readTenants(at client: EtcdClient) async {
        do {
            tenants = try await TenantDefinitions(at: client).table
            holdsTenantDefinitions = !tenants.isEmpty || !tenants.ignored.isEmpty
            tenantRoles = try await RolePermissions.read(all: tenants.tenants.map(\.name), at: client)
        } catch {
            tenantRoles = nil
        }
    }

    /// Collects the expiry times of the members' certificates, and of the client's own files.
    /// - Parameter urls: the URLs of each member, in the order of `subjects`.
    private mutating func readCertificates(at urls: [[String]], _ settings: EtcdClient.Configuration) async {
        certificates = await Self.each(Array(urls.joined())) { url -> Certificate? in
            guard let http = try? MemberHTTP(url, settings), http.isSecure else { return nil }
            return Certificate(place: url, expiry: try? await http.certificateExpiry())
        }.compactMap(\.self)
        for (subject, own) in zip(subjects, urls) {
            let loaded: [Double] = subject.metrics?.all("martlet_tls_certificate_expiry_timestamp_seconds") ?? []
            // A certificate that could not be read is not reported if the member's metrics give its expiry times. The
            // metrics also cover unreachable ports and the member's other files. Nor is it reported if the member is
            // down, which has its own finding.
            if !loaded.isEmpty || subject.knowsLeader == nil {
                certificates.removeAll { $0.expiry == nil && own.contains($0.place) }
            }
            if let first = loaded.first.map(Int.init), !certificates.contains(where: { $0.expiry == first }) {
                certificates.append(Certificate(place: subject.name, expiry: first))
            }
        }
        for case let path? in [settings.tls?.certificateFile, settings.tls?.trustedAuthoritiesFile] {
            certificates.append(Certificate(place: path, expiry: try? MemberHTTP.expiry(ofFile: path)))
        }
    }

    private static func complete(_ subject: Subject, by contact: Contact?, _ settings: EtcdClient.Configuration) async
        -> Subject
    {
        guard var contact else { return subject }
        var subject: Subject = subject
        if contact.status != nil { await contact.ask(settings) }
        subject.status = contact.status
        subject.failure = contact.failure
        if !subject.isLearner { subject.isLearner = contact.status?.isLearner ?? false }
        // The metrics are read even without a status, because the status needs a login, and a login needs a quorum.
        subject.metrics = await metrics(at: contact.endpoint, settings)
        // Martlet reports the cluster's etcd release, but never has the v2 API, whichever release that is.
        let isMartlet: Bool = subject.metrics?["martlet_server_quarantined"] != nil
        let version: String = contact.status?.version ?? ""
        if !isMartlet, subject.knowsLeader != nil,
            version.isEmpty || ["3.4.", "3.5."].contains(where: version.hasPrefix)
        {
            subject.servesV2 = await servesV2(contact.endpoint, settings)
        }
        return subject
    }

    private static func metrics(at endpoint: String, _ settings: EtcdClient.Configuration) async -> MetricSamples? {
        guard let page = try? await MemberHTTP(endpoint, settings).get("/metrics"), page.status == 200 else {
            return nil
        }
        return MetricSamples(String(decoding: page.body, as: UTF8.self))
    }

    /// Whether the endpoint serves the v2 API, or nil if that cannot be checked. The check reads the v2 store's
    /// statistics, which need no login. With `--experimental-enable-v2v3` they are empty, and writes through the v2 API
    /// become harmless v3 writes.
    private static func servesV2(_ endpoint: String, _ settings: EtcdClient.Configuration) async -> Bool? {
        guard let page = try? await MemberHTTP(endpoint, settings).get("/v2/stats/store"),
            [200, 404].contains(page.status)
        else { return nil }
        return page.body.firstRange(of: Array("setsSuccess".utf8)) != nil
    }

    /// Runs `body` for all inputs concurrently, so that members that are down cost only one timeout together.
    static func each<Input: Sendable, Output: Sendable>(
        _ inputs: [Input], _ body: @escaping @Sendable (Input) async -> Output
    ) async -> [Output] {
        var outputs: [Output] = []
        for task in inputs.map({ input in Task { await body(input) } }) { outputs.append(await task.value) }
        return outputs
    }

    struct Contact: Sendable {
        let endpoint: String
        var client: EtcdClient?
        var status: Etcdserverpb_StatusResponse?
        var failure: String = ""

        init(_ endpoint: String, _ settings: EtcdClient.Configuration, _ connect: (String) throws -> EtcdClient) async {
            self.endpoint = endpoint
            do { client = try connect(endpoint) } catch { failure = "\(error)" }
            await ask(settings)
        }

        mutating func ask(_ settings: EtcdClient.Configuration) async {
            guard let client else { return }
            do {
                status = try await MemberHTTP(endpoint, settings).status(by: client)
            } catch {
                status = nil
                failure = "\(error)"
            }
        }
    }
}
