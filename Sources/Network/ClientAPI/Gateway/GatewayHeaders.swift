internal import MartletHTTP2
internal import NIOCore
internal import NIOHTTP1

/// The headers of a request that the gateway uses. `Grpc-Metadata-NAME` stands for the metadata `NAME` of a gRPC
/// client.
struct GatewayHeaders {
    private(set) var authorization: String?
    private(set) var accept: String?
    /// The `id` of the last server-sent event that a browser has received, when it connects again.
    private(set) var lastEventID: String?
    /// `Grpc-Timeout`, as sent.
    private(set) var timeout: String?
    private(set) var token: String?
    private(set) var requiresLeader: String?
    private(set) var clientAPIVersion: String?
    private(set) var maxStaleness: String?

    private static let metadataPrefix = "grpc-metadata-"

    /// Of repeated headers the first counts.
    init(_ headers: HTTPHeaders) {
        for (name, value) in headers {
            // The length alone rules out most other headers.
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

    /// - Parameter known: ASCII in lower case.
    private static func isEqual(_ name: some StringProtocol, _ known: String) -> Bool {
        name.utf8.elementsEqual(known.utf8) { byte, expected in
            byte == expected || (UInt8(ascii: "A")...UInt8(ascii: "Z") ~= byte && byte | 0x20 == expected)
        }
    }

    /// The metadata of a request without any.
    private static let noMetadata = CallMetadata(throughGateway: true)

    /// For the services, as if a gRPC client had sent it.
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
