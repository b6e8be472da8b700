internal import Base
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMemberCore
internal import MartletTLS
internal import MartletUsage
internal import NIOCore
internal import NIOHTTP1

/// The endpoints behind `martletctl du` and `top` and behind the console, with the rights of their caller:
/// docs/operating/inspect.md and console.md. Used on the service's event loop only.
struct InspectionEndpoints {
    /// Scans of keys at a time, on each event loop.
    private static let scanLimit: Int = 8

    let service: CallService<ServerConnection>
    /// The counters of all event loops, added up.
    let activity: () -> EventLoopFuture<Activity>
    /// Nil without a console.
    let survey: Console.Survey?

    static func serves(_ request: HTTPRequest, hasConsole: Bool) -> Bool {
        request.path == KeyUsage.path || request.path == Activity.path || hasConsole && isOnlyForConsole(request)
    }

    private static func isOnlyForConsole(_ request: HTTPRequest) -> Bool {
        request.path == KeyListing.path || request.path == ClusterOverview.path
    }

    /// - Parameter headers: of the response, whatever it is.
    func respond(to request: HTTPRequest, _ headers: HTTPHeaders, _ response: any HTTPResponseWriter) {
        var headers: HTTPHeaders = headers
        headers.add(name: "Cache-Control", value: "no-store")
        headers.add(name: "X-Content-Type-Options", value: "nosniff")
        guard request.method == "GET" else {
            headers.add(name: "Allow", value: "GET")
            return response.respond(
                GRPCStatus(.unimplemented, "Method Not Allowed"), as: .methodNotAllowed, isStream: false, headers)
        }
        let credentials: CallCredentials = credentials(of: request, response.channel)
        service.requests.removeAll(keepingCapacity: true)
        let origin: CallOrigin = service.origin(credentials, response.channel?.remoteAddress)
        service.submit()
        let end: (Result<JSON, EtcdError>) -> Void = { [service, headers] result in
            switch result {
            case .success(let json):
                var headers: HTTPHeaders = headers
                headers.add(name: "Content-Type", value: "application/json")
                response.respond(.ok, headers, ByteBuffer(string: json.text + "\n"))
            case .failure(let error):
                if error.isRefusal {
                    service.observation?.audit?.record(refusal: error, path: String(request.path), of: origin)
                }
                response.respond(GRPCStatus(error.code, error.message), isStream: false, headers)
            }
        }
        switch request.path {
        case Activity.path:
            service.ask(.auth(.localAdministrator), for: credentials) { answer, _ in
                if let error = answer.error { return end(.failure(error)) }
                activity().assumeIsolated().whenComplete { end($0.map { $0.json() }.mapError { _ in .stopped }) }
            }
        case ClusterOverview.path:
            ClusterOverview.make(for: credentials, of: origin, on: service, survey, end: end)
        default: scan(request, credentials, response, end)
        }
    }

    private func scan(
        _ request: HTTPRequest, _ credentials: CallCredentials, _ response: any HTTPResponseWriter,
        _ end: @escaping (Result<JSON, EtcdError>) -> Void
    ) {
        guard let observation = service.observation, observation.scans.count < Self.scanLimit else {
            return end(.failure(EtcdError(.resourceExhausted, EtcdError.tooManyRequests.message)))
        }
        observation.scans.count += 1
        let finish: (Result<JSON, EtcdError>) -> Void = { result in
            observation.scans.count -= 1
            end(result)
        }
        let isWanted: () -> Bool = { response.channel?.isActive ?? false }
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

    /// As for gRPC, a token takes precedence over a certificate. The console's own endpoints take none, like the
    /// gateway, so that its page acts as one user.
    private func credentials(of request: HTTPRequest, _ channel: (any Channel)?) -> CallCredentials {
        if let token = CallCredentials(GatewayHeaders(request.headers).metadata, service.logins.tokens) { return token }
        guard service.logins.takesCertificateNames, !Self.isOnlyForConsole(request),
            let name = channel.flatMap(TLSPeer.commonName)
        else {
            return CallCredentials()
        }
        return CallCredentials(.certificate(commonName: name))
    }
}
