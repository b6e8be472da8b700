internal import MartletOperations
internal import NIOHTTP1

/// Fetches a role's credentials from AWS's STS in exchange for an OpenID Connect token, as with IAM roles for service
/// accounts (IRSA).
struct WebIdentity: CredentialSource {
    private let tokenFile: String
    private let role: String
    private let session: String
    private let address: String

    var name: String { "the web identity for \(role)" }
    var url: String? { address }

    /// Reads the role and the token's path from environment variables. Returns nil if the variables name no token file.
    init?(_ variables: [String: String], region: String) throws {
        guard let tokenFile = variables["AWS_WEB_IDENTITY_TOKEN_FILE"] else { return nil }
        guard let role = variables["AWS_ROLE_ARN"], ProviderClient.fitsHeader(role) else {
            throw OperationError("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN, as arn:aws:iam::ACCOUNT:role/NAME")
        }
        let endpoint: HTTPEndpoint? = try HTTPEndpoint(
            "AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL", in: variables, like: "https://sts.example")
        self.tokenFile = tokenFile
        self.role = role
        session = variables["AWS_ROLE_SESSION_NAME"] ?? "martlet-backup"
        let service: HTTPEndpoint = endpoint ?? HTTPEndpoint(service: "sts", region: region)
        address = service.url + (service.path.isEmpty ? "/" : "")
    }

    func fetch(with client: ProviderClient) throws -> CredentialGrant {
        let token: String = try ProviderClient.token(inFile: tokenFile)
        let form: [String: String] = [
            "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role,
            "RoleSessionName": session, "WebIdentityToken": token,
        ]
        // This request is not signed, because the token authenticates it.
        let answer: HTTPAnswer = try client.send(
            .POST, address, headers: ["content-type": "application/x-www-form-urlencoded; charset=utf-8"],
            body: S3Signature.text(of: form), secret: token)
        let fields: XMLText? = XMLText(answer.body).elements("Credentials").first
        return try client.grant(in: answer, tokenField: "SessionToken") { fields?[$0] }
    }
}
