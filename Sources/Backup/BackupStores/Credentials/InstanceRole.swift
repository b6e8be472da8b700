internal import Base
internal import MartletOperations
internal import NIOHTTP1

/// Fetches the credentials of an EC2 instance's role from version 2 of the instance metadata service (IMDS). Version 1
/// is never tried.
struct InstanceRole: CredentialSource {
    /// The environment variable that permits the use of the instance's role. AWS's SDKs ask the metadata service
    /// whenever they find no other credentials. A pod whose own credentials are missing would then write as its node,
    /// and outside AWS any host may answer at that address.
    static let setting: String = "MARTLET_S3_INSTANCE_ROLE"

    private let address: String

    var name: String { "the instance's role" }
    var url: String? { address }

    static func isAllowed(by variables: [String: String]) throws -> Bool {
        guard let isAllowed = Bool(variables[setting]?.trimmingWhitespace.lowercased() ?? "false") else {
            throw OperationError("\(setting) must be true or false")
        }
        return isAllowed
    }

    init(_ variables: [String: String]) throws {
        guard variables["AWS_EC2_METADATA_DISABLED"]?.trimmingWhitespace.lowercased() != "true" else {
            throw OperationError("\(Self.setting) asks for the metadata service; AWS_EC2_METADATA_DISABLED forbids it")
        }
        let usual: [String: String] = ["ipv4": "http://169.254.169.254", "ipv6": "http://[fd00:ec2::254]"]
        guard let address = usual[variables["AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"]?.lowercased() ?? "ipv4"] else {
            throw OperationError("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE must be IPv4 or IPv6")
        }
        self.address =
            try HTTPEndpoint("AWS_EC2_METADATA_SERVICE_ENDPOINT", in: variables, like: address)?.url ?? address
    }

    func fetch(with client: ProviderClient) throws -> CredentialGrant {
        let token: String = try sessionToken(client)
        let roles = "\(address)/latest/meta-data/iam/security-credentials/"
        let headers: [String: String] = ["x-aws-ec2-metadata-token": token]
        let role: String
        do { role = Self.text(of: try client.send(.GET, roles, headers: headers, secret: token)) } catch {
            throw OperationError("cannot learn the name of the role: \(error)")
        }
        guard S3Settings.isName(role, with: "+=,.@_-") else { throw OperationError("the service names no role") }
        let answer: HTTPAnswer = try client.send(.GET, roles + role, headers: headers, secret: token)
        return try client.grant(inJSON: answer, secret: token)
    }

    private func sessionToken(_ client: ProviderClient) throws -> String {
        let answer: HTTPAnswer
        do {
            answer = try client.send(
                .PUT, "\(address)/latest/api/token", headers: ["x-aws-ec2-metadata-token-ttl-seconds": "21600"],
                secret: nil)
        } catch {
            throw OperationError("no token of IMDSv2, which needs a hop limit of 2 for a container: \(error)")
        }
        let token: String = Self.text(of: answer)
        guard ProviderClient.fitsHeader(token) else { throw OperationError("the service's answer is no token") }
        return token
    }

    private static func text(of answer: HTTPAnswer) -> String {
        String(decoding: answer.body, as: UTF8.self).trimmingWhitespace
    }
}
