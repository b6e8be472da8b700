internal import MartletHTTP2
internal import NIOCore
internal import NIOHTTP1

/// Routes the HTTP requests of one event loop to the gateway or to the other endpoints. Used on that loop only.
struct HTTPRoutes {
    /// A request without a complete response.
    enum Exchange {
        /// No response is due.
        case none
        /// ``HTTPRoutes/end(_:_:)`` responds to it; its body is ignored.
        case endpoint(HTTPRequest)
        /// The call takes the request's body.
        case call(GatewayCall)
    }

    /// Bytes. Shorter bodies are not compressed.
    private static let compressedFrom = 1024

    let endpoints: HTTPEndpoints
    let probe: any MemberProbe
    /// Nil for none.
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

    /// The request has ended.
    func end(_ exchange: Exchange, _ response: any HTTPResponseWriter) {
        switch exchange {
        case .none: break
        case .call(let call): call.endRequest()
        case .endpoint(let request):
            if let headers = endpoints.inspectionHeaders(for: request) {
                // A pipelined request arrives while the service sends the response before it, and cannot be entered.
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
