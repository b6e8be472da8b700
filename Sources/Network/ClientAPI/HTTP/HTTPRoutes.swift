internal import MartletGzip
internal import MartletHTTP2
internal import NIOCore
internal import NIOHTTP1

/// Routes the HTTP requests of one event loop to the gateway or to the other endpoints. Used on that loop only.
struct HTTPRoutes {
    /// The state of a request whose response is not complete yet.
    enum Exchange {
        /// No response is due.
        case none
        /// A request for a path outside the JSON gateway, such as `/health`. ``HTTPRoutes/end(_:_:)`` responds to it,
        /// and its body is ignored.
        case endpoint(HTTPRequest)
        /// A request for the gateway, whose call consumes the request's body.
        case call(GatewayCall)
    }

    /// The minimum size in bytes of a response body that is compressed.
    private static let compressedFrom = 1024

    let endpoints: HTTPEndpoints
    let probe: any MemberProbe
    /// The JSON gateway, or nil if it is turned off.
    let gateway: Gateway?
    let inspection: InspectionEndpoints

    /// Processes the head of a request.
    func begin(_ head: HTTPRequestHead, isSecure: Bool, _ response: any HTTPResponseWriter) -> Exchange {
        let request = HTTPRequest(
            method: head.method.rawValue, target: head.uri, headers: head.headers, isSecure: isSecure)
        if let location = request.cleanTarget, location.utf8.allSatisfy({ (0x21..<0x7f).contains($0) }) {
            response.respond(.temporaryRedirect, ["Location": location], ByteBuffer())
            return .none
        }
        guard let gateway, let headers = endpoints.gatewayHeaders(for: request) else { return .endpoint(request) }
        return gateway.begin(request, headers: headers, response: response).map { .call($0) } ?? .none
    }

    /// Handles the end of a request: passes it on to the gateway's call, or responds for another endpoint.
    func end(_ exchange: Exchange, _ response: any HTTPResponseWriter) {
        switch exchange {
        case .none: break
        case .call(let call): call.endRequest()
        case .endpoint(let request):
            if let headers = endpoints.inspectionHeaders(for: request) {
                // Respond in a new event-loop task. A pipelined request can arrive while `CallService` is still sending
                // the previous response, and that class is not reentrant.
                return probe.eventLoop.assumeIsolated().execute { inspection.respond(to: request, headers, response) }
            }
            endpoints.response(to: request, by: probe).assumeIsolated().whenSuccess { result in
                let status = HTTPResponseStatus(statusCode: result.status)
                guard result.body.utf8.count >= Self.compressedFrom, request.takesGzip else {
                    return response.respond(status, result.headers, ByteBuffer(string: result.body))
                }
                var headers = result.headers
                headers.add(name: "Content-Encoding", value: "gzip")
                response.respond(status, headers, ByteBuffer(bytes: Gzip.compress(Array(result.body.utf8))))
            }
        }
    }
}
