internal import Base
internal import MartletAdmission
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMemberCore
internal import MartletTLS
internal import MartletUsage
internal import NIOCore
internal import NIOHTTP1
internal import SwiftProtobuf

/// Serves the endpoints that `martletctl du`, `top` and `tenant` and the web console call, with the caller's
/// permissions. See docs/operating/inspect.md and console.md. Used on the service's event loop only.
struct InspectionEndpoints {
    /// The maximum number of concurrent key scans on each event loop.
    private static let scanLimit: Int = 8

    let service: CallService<ServerConnection>
    /// Returns the sum of the activity counters of all event loops.
    let activity: () -> EventLoopFuture<Activity>
    /// Fetches the other members' reports for the console. It is nil if the console is off.
    let fetchPeerReports: Console.PeerReportFetcher?
    let tlsFiles: TLSFileReports

    static func serves(_ request: HTTPRequest, hasConsole: Bool) -> Bool {
        request.path == KeyUsage.path || request.path == Activity.path || request.path == TenantReport.path
            || request.path == PeerPortReport.path || hasConsole && isOnlyForConsole(request)
    }

    private static func isOnlyForConsole(_ request: HTTPRequest) -> Bool {
        request.path == KeyListing.path || request.path == ClusterOverview.path
    }

    /// Responds to an HTTP request for one of the endpoints.
    /// - Parameter headers: the headers to add to the response, whether the request succeeds or fails.
    func respond(to request: HTTPRequest, _ headers: HTTPHeaders, _ response: any HTTPResponseWriter) {
        var headers: HTTPHeaders = headers
        headers.add(name: "Cache-Control", value: "no-store")
        headers.add(name: "X-Content-Type-Options", value: "nosniff")
        guard request.method == "GET" else {
            headers.add(name: "Allow", value: "GET")
            return response.respond(
                GRPCStatus(.unimplemented, "Method Not Allowed"), as: .methodNotAllowed, isStream: false, headers)
        }
        // HTTP routes never take the user from a client certificate, because the certificate may be a proxy's.
        let credentials: CallCredentials =
            CallCredentials(GatewayHeaders(request.headers).metadata, service.logins.tokens) ?? CallCredentials()
        answer(request, for: credentials, on: { response.channel }) { [headers] result in
            switch result {
            case .success(let json):
                var headers: HTTPHeaders = headers
                headers.add(name: "Content-Type", value: "application/json")
                response.respond(.ok, headers, ByteBuffer(string: json.text + "\n"))
            case .failure(let error): response.respond(GRPCStatus(error.code, error.message), isStream: false, headers)
            }
        }
    }

    /// Serves an inspection endpoint, such as that of `martletctl du`, over gRPC, where a user can authenticate with a
    /// certificate. The request is the path and query of the equivalent HTTP GET, and the response is the same JSON.
    /// Both are wrapped in a `google.protobuf.StringValue`.
    func respond(
        to call: UnaryCall, on connection: ServerConnection, while isWanted: @escaping () -> Bool,
        then: @escaping () -> Void
    ) {
        func end(_ result: Result<JSON, EtcdError>) {
            switch result {
            case .success(let json):
                let bytes: [UInt8] = (try? Google_Protobuf_StringValue(json.text).serializedBytes()) ?? []
                connection.respond(call.stream, message: bytes[...])
            case .failure(let error): connection.fail(call.stream, code: error.code.rawValue, message: error.message)
            }
            connection.flush()
            then()
        }
        let target: String = (try? Google_Protobuf_StringValue(serializedBytes: call.message))?.value ?? ""
        let request: HTTPRequest = HTTPRequest(method: "GET", target: target, headers: [:], isSecure: true)
        guard Self.serves(request, hasConsole: false) else {
            return end(.failure(EtcdError(.invalidArgument, "martlet: no such endpoint")))
        }
        let token: CallCredentials? = call.metadata.flatMap { CallCredentials($0, service.logins.tokens) }
        let credentials: CallCredentials = service.credentials(.init(token: token), call.metadata, on: connection)
        answer(request, for: credentials, on: { isWanted() ? connection.channel : nil }, end)
    }

    /// Computes an endpoint's JSON, and passes the result to `respond`.
    /// - Parameter channel: returns the client's channel, or nil once the client has gone.
    private func answer(
        _ request: HTTPRequest, for credentials: CallCredentials, on channel: @escaping () -> (any Channel)?,
        _ respond: @escaping (Result<JSON, EtcdError>) -> Void
    ) {
        service.requests.removeAll(keepingCapacity: true)
        let origin: CallOrigin = service.origin(credentials, channel()?.remoteAddress)
        service.submit()
        let end: (Result<JSON, EtcdError>) -> Void = { [service] result in
            if case .failure(let error) = result, error.isRefusal {
                service.observation?.audit?.record(refusal: error, path: String(request.path), of: origin)
            }
            respond(result)
        }
        switch request.path {
        case Activity.path:
            service.ask(.auth(.localAdministrator), for: credentials) { answer, _ in
                if let error = answer.error { return end(.failure(error)) }
                activity().assumeIsolated().whenComplete { end($0.map { $0.json() }.mapError { _ in .stopped }) }
            }
        case TenantReport.path: service.reportTenants(for: credentials) { end($0.map(\.json)) }
        case PeerPortReport.path: reportPeerPort(for: credentials, end)
        case ClusterOverview.path:
            ClusterOverview.make(for: credentials, of: origin, on: service, fetchPeerReports, end: end)
        default: scan(request, credentials, while: { channel()?.isActive ?? false }, end)
        }
    }

    private func reportPeerPort(for credentials: CallCredentials, _ end: @escaping (Result<JSON, EtcdError>) -> Void) {
        service.ask(.auth(.localAdministrator), for: credentials) { answer, _ in
            if let error = answer.error { return end(.failure(error)) }
            // Continue in a new event-loop task, because the service must not be called while it delivers a response.
            service.eventLoop.assumeIsolated().execute {
                service.statistics().assumeIsolated().whenComplete { result in
                    guard case .success(let member?) = result else { return end(.failure(.timeout)) }
                    let report = PeerPortReport(
                        memberID: member.memberID, clusterID: member.clusterID,
                        admitsClients: tlsFiles.peerPortRule?.admitsClients ?? false,
                        certificatePasses: tlsFiles.isOwnCertificateValid(for: member),
                        callersPass: tlsFiles.peerPortRule?.wouldRefuseStream != true)
                    end(.success(report.json))
                }
            }
        }
    }

    private func scan(
        _ request: HTTPRequest, _ credentials: CallCredentials, while isWanted: @escaping () -> Bool,
        _ end: @escaping (Result<JSON, EtcdError>) -> Void
    ) {
        guard let observation = service.observation, observation.scans.count < Self.scanLimit else {
            return end(.failure(EtcdError(.resourceExhausted, service.refusal(.maintenance).message)))
        }
        observation.scans.count += 1
        let finish: (Result<JSON, EtcdError>) -> Void = { result in
            observation.scans.count -= 1
            end(result)
        }
        let query: Substring = request.target[request.path.endIndex...].dropFirst()
        do throws(ValueError) {
            if request.path == KeyUsage.path {
                UsageScan.start(try KeyUsage.Query(parsing: query), for: credentials, on: service, while: isWanted) {
                    finish($0.map(\.json))
                }
            } else {
                ListingScan(try KeyListing.Query(parsing: query), credentials, service, isWanted, finish).read()
            }
        } catch {
            finish(.failure(EtcdError(.invalidArgument, "martlet: \(error)")))
        }
    }
}
