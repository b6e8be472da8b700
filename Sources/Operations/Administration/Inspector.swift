internal import Base
internal import FoundationEssentials
package import MartletClient
internal import MartletEtcdProto
package import MartletUsage
internal import SwiftProtobuf

/// A client for the endpoints that Martlet has in addition to etcd's API, which report activity and key usage. It logs
/// in as the user of the given settings.
package actor Inspector {
    /// The error for a member that lacks these endpoints, because it runs etcd or serves no JSON on this port.
    package struct NotServed: Error {}

    private let settings: EtcdClient.Configuration
    private let client: EtcdClient
    private var token: String?

    /// Creates an inspector, which logs in when it first needs a token.
    /// - Parameters:
    ///   - settings: the credentials, TLS settings and timeout, as for ``MemberHTTP``.
    ///   - client: a client without credentials, through which the inspector logs in with those of `settings`.
    package init(_ settings: EtcdClient.Configuration, loggingInAt client: EtcdClient) {
        self.settings = settings
        self.client = client
    }

    /// Whether requests go over gRPC instead of HTTP. Only gRPC accepts a client certificate as the user's identity.
    package nonisolated var usesGRPC: Bool { settings.credentials == nil && settings.tls?.certificateFile != nil }

    package func activity(at endpoint: String) async throws -> Activity {
        guard let activity = Activity(try await get(Activity.path, at: endpoint, within: nil)) else {
            throw NotServed()
        }
        return activity
    }

    package func usage(_ query: KeyUsage.Query, at endpoint: String, within timeout: Duration) async throws -> KeyUsage
    {
        guard let usage = KeyUsage(try await get("\(KeyUsage.path)?\(query.text)", at: endpoint, within: timeout))
        else {
            throw NotServed()
        }
        return usage
    }

    private func get(_ target: String, at endpoint: String, within timeout: Duration?) async throws -> JSON {
        if usesGRPC, let json = try await call(target, at: endpoint, within: timeout) { return json }
        let http: MemberHTTP = try MemberHTTP(endpoint, settings)
        let isFresh: Bool = token == nil
        if isFresh { token = try await logIn() }
        let response: MemberHTTP.Response = try await http.get(target, token: token, within: timeout)
        guard response.status != 404, let json = try? JSON.parse(response.body) else { throw NotServed() }
        if response.status == 200 { return json }
        let message: String = json["message"]?.string ?? "HTTP status \(response.status)"
        let answer: EtcdError? = EtcdError.recognized(code: .unknown, message: message)
        let lacksUser: Bool = response.status == 401 || answer == .userEmpty
        if !isFresh, lacksUser || answer == .oldAuthRevision {
            token = nil
            return try await get(target, at: endpoint, within: timeout)
        }
        let code: ClientError.Code =
            lacksUser ? .unauthenticated : response.status == 403 ? .permissionDenied : .refused
        throw ClientError(code, message, answer: answer)
    }

    /// Requests `target` over gRPC. Returns nil if the member lacks the gRPC method.
    private func call(_ target: String, at endpoint: String, within timeout: Duration?) async throws -> JSON? {
        var settings: EtcdClient.Configuration = settings
        settings.endpoints = [endpoint]
        settings.timeout = timeout ?? settings.timeout
        do {
            let response: Google_Protobuf_StringValue = try await EtcdClient.withClient(settings) {
                try await $0.call(KeyUsage.method, Google_Protobuf_StringValue(target), as: .local)
            }
            return try JSON.parse(response.value.utf8)
        } catch let error as ClientError where error.answer == .anyUnknownService {
            return nil
        }
    }

    private func logIn() async throws -> String? {
        switch settings.credentials {
        case nil: return nil
        case .token(let token): return token
        case .password(let user, let password):
            let request: Etcdserverpb_AuthenticateRequest = .with {
                $0.name = user
                $0.password = password
            }
            do {
                let response: Etcdserverpb_AuthenticateResponse = try await client.call(
                    "Auth/Authenticate", request, as: .local)
                return response.token
            } catch let error as ClientError where error.answer == .authNotEnabled {
                return nil
            }
        }
    }
}

extension KeyUsage {
    /// The target size of one page of keys and values, in bytes.
    private static let pageBytes: Int = 8 << 20
    private static let largestPage: Int = 20_000

    /// Computes the key usage through etcd's API, for members that cannot compute it themselves. This downloads all
    /// values.
    /// - Parameter span: the keys to count, which must have the query's prefix; nil for all keys with that prefix.
    package init(reading query: Query, within span: KeySpan? = nil, at client: EtcdClient) async throws {
        var keys: (key: Data, end: Data) =
            span.map { (Data($0.start.isEmpty ? [0] : $0.start), Data($0.end ?? [0])) }
            ?? KeyRange.prefix(ByteString(bytes: query.prefix)).bounds()
        var counter = UsageCounter(query)
        var revision: Int64 = 0
        var limit = 32
        while true {
            let page: Etcdserverpb_RangeResponse
            do { page = try await client.range(keys, at: revision) { $0.limit = Int64(limit) } } catch let error
                as ClientError where limit > 1 && (error.code == .timedOut || error.isAboutSize)
            {
                // The page was probably too large, because large values follow small ones. A read of one key first
                // rules out that the cluster is down.
                _ = try await client.range(keys, at: revision) { $0.limit = 1 }
                limit = max(limit / 16, 1)
                continue
            }
            if revision == 0 { revision = page.header.revision }
            var bytes: Int = 1
            for row in page.kvs {
                let key: [UInt8] = Array(row.key)
                counter.add(key.span, valueBytes: row.value.count)
                bytes += key.count + row.value.count
            }
            guard page.more, let last = page.kvs.last else { break }
            keys.key = last.key + [0]
            limit = max(1, min(limit * 4, Self.largestPage, Self.pageBytes * page.kvs.count / bytes))
        }
        self = counter.finish(at: revision)
    }
}
