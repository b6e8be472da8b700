internal import FoundationEssentials
package import MartletClient
package import MartletEtcdProto
internal import SwiftProtobuf

/// What the members of a cluster say about themselves. Collecting it changes nothing.
package struct Examination: Sendable {
    package struct Subject: Sendable {
        /// The member's name, or what else is known of it.
        package var name: String
        package var id: UInt64 = 0
        package var isLearner: Bool = false
        package var hasStarted: Bool = true
        /// Nil if it does not answer.
        package var status: Etcdserverpb_StatusResponse?
        /// Why not.
        package var failure: String = ""
        package var metrics: MetricSamples?
        /// Why it gives a status, but no linearizable read.
        package var readFailure: String?
        /// Nil if its release has the v2 API, and its HTTP endpoints do not tell whether that is on.
        package var servesV2: Bool? = false

        package init(name: String) { self.name = name }

        /// Nil if it does not answer at all.
        var knowsLeader: Bool? { status.map { $0.leader != 0 } ?? metrics?["etcd_server_has_leader"].map { $0 == 1 } }
    }

    package struct Certificate: Sendable {
        package var place: String
        /// Seconds since 1970; nil if it could not be read.
        package var expiry: Int?

        package init(place: String, expiry: Int?) {
            self.place = place
            self.expiry = expiry
        }
    }

    package var subjects: [Subject] = []
    /// False if no endpoint has listed the members; the subjects are the endpoints then.
    package var knowsMembers: Bool = true
    /// An index that was committed before the subjects were asked for their status, so that writes meanwhile do not
    /// look like a lag.
    package var committedIndex: UInt64 = 0
    package var certificates: [Certificate] = []
    /// Of the endpoints that answer.
    package var views: [View] = []
    /// Whether the store has the key with which kube-apiserver times its compactions, whatever its prefix is.
    package var holdsKubernetes: Bool = false

    package init() {}

    /// - Parameters:
    ///   - settings: as for ``MemberHTTP``.
    ///   - httpEndpoints: where members serve `/metrics` that do not at their client URLs.
    ///   - connect: makes a running client of one endpoint.
    package init(
        _ client: EtcdClient, _ settings: EtcdClient.Configuration, httpEndpoints: [String] = [],
        connect: @escaping @Sendable (_ endpoint: String) throws -> EtcdClient
    ) async throws {
        var members: [Etcdserverpb_Member] = []
        do {
            let list: Etcdserverpb_MemberListResponse = try await client.call(
                "Cluster/MemberList", Etcdserverpb_MemberListRequest(), as: .local)
            members = list.members
        } catch let error as ClientError where error.isPassing {
            knowsMembers = false
        }
        // The given endpoints count, too: the URLs that members advertise may not be reachable from here.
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
        }
        await readCertificates(
            at: members.isEmpty ? endpoints.map { [$0] } : members.map { $0.clientUrls + $0.peerUrls }, settings)
    }

    /// - Parameter urls: those of each subject, in their order.
    private mutating func readCertificates(at urls: [[String]], _ settings: EtcdClient.Configuration) async {
        certificates = await Self.each(Array(urls.joined())) { url -> Certificate? in
            guard let http = try? MemberHTTP(url, settings), http.isSecure else { return nil }
            return Certificate(place: url, expiry: try? await http.certificateExpiry())
        }.compactMap(\.self)
        for (subject, own) in zip(subjects, urls) {
            let loaded: [Double] = subject.metrics?.all("martlet_tls_certificate_expiry_timestamp_seconds") ?? []
            // A member's own report stands for its ports that cannot be reached from here, and has its other files,
            // too. A member that does not answer at all has its finding already.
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
        // Also without a status: that needs a log-in, and a log-in needs a quorum.
        subject.metrics = await metrics(at: contact.endpoint, settings)
        // Martlet names the release of the cluster, but has no v2 API under any.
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

    /// The statistics of the v2 store need no login. With `--experimental-enable-v2v3` they are empty, and writes of
    /// the v2 API become harmless ones of v3.
    private static func servesV2(_ endpoint: String, _ settings: EtcdClient.Configuration) async -> Bool? {
        guard let page = try? await MemberHTTP(endpoint, settings).get("/v2/stats/store"),
            [200, 404].contains(page.status)
        else { return nil }
        return page.body.firstRange(of: Array("setsSuccess".utf8)) != nil
    }

    /// All at once, so that members that are down cost one timeout together.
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
