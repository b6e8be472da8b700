internal import MartletHTTP2
internal import NIOCore
internal import NIOHTTP1

/// The headers of a request that the gateway uses. `Grpc-Metadata-NAME` stands for the metadata `NAME` of a gRPC
/// client.
struct GatewayHeaders {
    private(set) var authorization: String?
    private(set) var accept: String?
    /// The `Last-Event-ID` header, in which a reconnecting browser names the last server-sent event that it received.
    private(set) var lastEventID: String?
    /// The unparsed value of the `Grpc-Timeout` header.
    private(set) var timeout: String?
    private(set) var token: String?
    private(set) var requiresLeader: String?
    private(set) var clientAPIVersion: String?
    private(set) var maxStaleness: String?

    private static let metadataPrefix = "grpc-metadata-"

    /// Extracts the gateway's headers from a request. If a header is repeated, its first value is used.
    init(_ headers: HTTPHeaders) {
        for (name, value) in headers {
            // Compare the name's length first, because that alone rules out most other headers.
            switch name.utf8.count {
            case 6 where Self.isEqual(name, "accept"): accept = accept ?? value
            case 12 where Self.isEqual(name, "grpc-timeout"): timeout = timeout ?? value
            case 13 where Self.isEqual(name, "authorization"): authorization = authorization ?? value
            case 13 where Self.isEqual(name, "last-event-id"): lastEventID = lastEventID ?? value
            case (Self.metadataPrefix.utf8.count + 1)...: addMetadata(name, value)
            default: break
            }
        }
    }

    private mutating func addMetadata(_ name: String, _ value: String) {
        let prefix = Self.metadataPrefix
        guard Self.isEqual(name.prefix(prefix.utf8.count), prefix) else { return }
        switch name.dropFirst(prefix.utf8.count).lowercased() {
        case "authorization": authorization = authorization ?? value
        case "token": token = token ?? value
        case "hasleader": requiresLeader = requiresLeader ?? value
        case "client-api-version": clientAPIVersion = clientAPIVersion ?? value
        case "martlet-max-staleness-ms": maxStaleness = maxStaleness ?? value
        default: break
        }
    }

    /// Compares a header name with `known`, ignoring case. `known` must be lowercase ASCII.
    private static func isEqual(_ name: some StringProtocol, _ known: String) -> Bool {
        name.utf8.elementsEqual(known.utf8) { byte, expected in
            byte == expected || (UInt8(ascii: "A")...UInt8(ascii: "Z") ~= byte && byte | 0x20 == expected)
        }
    }

    /// The shared metadata of all requests that have no metadata headers.
    private static let noMetadata = CallMetadata(throughGateway: true)

    /// The headers as call metadata for the services, as if a gRPC client had sent them.
    var metadata: CallMetadata {
        guard
            authorization != nil || token != nil || requiresLeader != nil || clientAPIVersion != nil
                || maxStaleness != nil
        else { return Self.noMetadata }
        return CallMetadata(
            token: token, authorization: authorization, requiresLeader: requiresLeader == "true",
            clientAPIVersion: clientAPIVersion.map { Array($0.utf8) }, throughGateway: true,
            maxStaleness: maxStaleness.map { Array($0.utf8) })
    }
}
