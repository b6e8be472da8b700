internal import Base
internal import FoundationEssentials
internal import MartletOperations
internal import NIOCore
internal import NIOHTTP1

/// Fetches S3 credentials from the container agent of ECS or of EKS Pod Identity.
struct ContainerCredentials: CredentialSource {
    private static let ecsHost: String = "169.254.170.2"
    /// The hosts of the ECS and EKS credential agents. As in AWS's SDKs, plain HTTP is allowed only to these hosts and
    /// to loopback addresses.
    private static let agentHosts: [String] = [ecsHost, "169.254.170.23", "[fd00:ec2::23]", "localhost", "[::1]"]

    private let address: String
    private let tokenFile: String?
    private let token: String?

    var name: String { "the container's agent" }
    var url: String? { address }

    /// Reads the agent's address and token from environment variables. Returns nil if the variables name no agent.
    init?(_ variables: [String: String]) throws {
        if let path = variables["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"] {
            address = "http://\(Self.ecsHost)\(path)"
            // The path must begin with a slash, because anything else would become part of the host's name.
            guard path.hasPrefix("/"), HTTPEndpoint.split(address) != nil else {
                throw OperationError("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI must be such as /v2/credentials/ID")
            }
        } else if let full = variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] {
            guard let (origin, parts) = HTTPEndpoint.split(full),
                origin.scheme == "https" || Self.isAgent(parts.percentEncodedHost?.lowercased() ?? "")
            else {
                throw OperationError(
                    "AWS_CONTAINER_CREDENTIALS_FULL_URI must be a URL with https, or with http at a loopback address "
                        + "or the address of ECS or EKS")
            }
            address = origin.url + parts.percentEncodedPath + (parts.percentEncodedQuery.map { "?" + $0 } ?? "")
        } else {
            return nil
        }
        tokenFile = variables["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"]
        token = tokenFile == nil ? variables["AWS_CONTAINER_AUTHORIZATION_TOKEN"]?.trimmingWhitespace : nil
        guard token.map(ProviderClient.fitsHeader) ?? true else {
            throw OperationError("AWS_CONTAINER_AUTHORIZATION_TOKEN must be one line of ASCII")
        }
    }

    private static func isAgent(_ host: String) -> Bool {
        agentHosts.contains(host) || host.hasPrefix("127.") && (try? SocketAddress(ipAddress: host, port: 0)) != nil
    }

    func fetch(with client: ProviderClient) throws -> CredentialGrant {
        let token: String? = try tokenFile.map(ProviderClient.token(inFile:)) ?? self.token
        var headers: [String: String] = ["accept": "application/json"]
        headers["authorization"] = token
        return try client.grant(inJSON: client.send(.GET, address, headers: headers, secret: token), secret: token)
    }
}
