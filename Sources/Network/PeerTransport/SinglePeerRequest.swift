internal import Base
internal import NIOCore
internal import NIOHTTP1

/// Sends one request, such as `/members` or `/version`, on a connection of its own, and collects the complete response.
enum SinglePeerRequest {
    /// Sends the request. `finish` is called once, on the event loop.
    static func send(
        _ method: HTTPMethod, _ path: String, to url: String, headers: HTTPHeaders = [:], body: [UInt8] = [],
        through connector: PeerConnector, timeout: TimeAmount,
        finish: @escaping (Result<ReceivedResponse, any Error>) -> Void
    ) {
        var headers = headers
        headers.replaceOrAdd(name: "Connection", value: "close")
        let request = PeerRequest(method: method, path: path, headers: headers, body: body, timeout: timeout)
        let connection = PersistentConnection(connector)
        connection.send(request, to: url) { result in
            connection.close()
            finish(result)
        }
    }
}
