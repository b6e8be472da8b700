import Foundation
import MartletBackupStores
import MartletOperations
import TestSupport
import Testing

/// What the variables choose. Settings are values without a client, so nothing is sent to any address here.
@Suite(.needsOwnProcess) struct CredentialSettingsTests {
    private static let web: [String: String] = ["AWS_WEB_IDENTITY_TOKEN_FILE": "/token", "AWS_ROLE_ARN": "arn:role"]
    private static let instance: [String: String] = ["MARTLET_S3_INSTANCE_ROLE": "true"]
    private static let keys: [String: String] = ["AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"]
    private static let (full, relative): (String, String) = (
        "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"
    )

    private func source(_ parts: [String: String]...) throws -> any CredentialSource {
        let all: [String: String] = parts.reduce(["HOME": "/nonexistent"]) { $0.merging($1) { $1 } }
        return try S3Settings("s3://b", environment: all).credentialSource
    }

    @Test func theAddressesAreThoseOfTheSDKs() throws {
        #expect(try source(Self.web).url == "https://sts.us-east-1.amazonaws.com/")
        #expect(try source(Self.web, ["AWS_REGION": "cn-north-1"]).url == "https://sts.cn-north-1.amazonaws.com.cn/")
        let endpoints: [String: String] = ["AWS_ENDPOINT_URL": "https://a.example", "AWS_ENDPOINT_URL_S3": "http://s3"]
        #expect(try source(Self.web, endpoints).url == "https://a.example/")
        #expect(try source(Self.web, endpoints, ["AWS_ENDPOINT_URL_STS": "https://b:1/p/"]).url == "https://b:1/p")
        #expect(try source([Self.relative: "/v2/a?b", Self.full: "https://a"]).url == "http://169.254.170.2/v2/a?b")
        #expect(try source(Self.instance, endpoints).url == "http://169.254.169.254")
        let mode: [String: String] = ["AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE": "IPv6"]
        #expect(try source(Self.instance, mode).url == "http://[fd00:ec2::254]")
        let own: [String: String] = ["AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://[::1]:1338/"]
        #expect(try source(Self.instance, mode, own).url == "http://[::1]:1338")
    }

    @Test func onlyAnAgentIsAskedWithoutTLS() throws {
        for host in ["169.254.170.2", "169.254.170.23", "[fd00:ec2::23]", "localhost:9", "127.8.0.1", "[::1]:9"] {
            #expect(try source([Self.full: "http://\(host)/v1/a/"]).url == "http://\(host)/v1/a/")
        }
        #expect(try source([Self.full: "https://agent.example/a"]).url == "https://agent.example/a")
        for host in ["agent.example", "127.0.0.1.example", "127.0.0.1@agent.example", "169.254.170.24", "[::2]", ""] {
            #expect(throws: OperationError.self, "\(host)") { try source([Self.full: "http://\(host)/a"]) }
        }
    }

    @Test func theFirstSourceThatIsSetUpCounts() async throws {
        try await withDirectory { directory in
            try "[default]\naws_access_key_id=a\naws_secret_access_key=b\n"
                .write(toFile: directory + "/file", atomically: true, encoding: .utf8)
            let sources: [(variables: [String: String], name: String)] = [
                (Self.instance, "the instance's role"), ([Self.relative: "/a"], "the container's agent"),
                (Self.web, "the web identity for arn:role"),
                (["AWS_SHARED_CREDENTIALS_FILE": directory + "/file"], "[default] of \(directory)/file"),
                (Self.keys, "the environment"),
            ]
            var all: [String: String] = [:]
            for (variables, name) in sources {
                all.merge(variables) { $1 }
                #expect(try source(all).name == name)
            }
        }
    }

    @Test func theFileOfKeysIsFoundAndReadAsInBotocore() async throws {
        try await withDirectory { home in
            let keys = "aws_access_key_id = a\naws_secret_access_key = b=:\n"
            try "[a]\n\(keys)[b]\n\(keys.replacing(" =", with: ":"))"
                .write(toFile: home + "/file", atomically: true, encoding: .utf8)
            let usual = ["HOME": home, "AWS_SHARED_CREDENTIALS_FILE": home + "/file", "AWS_PROFILE": "a"]
            #expect(try source(usual, ["AWS_SHARED_CREDENTIALS_FILE": "~/file"]).name == "[a] of \(home)/file")
            #expect(try source(usual, ["AWS_PROFILE": "b"]).name == "[b] of \(home)/file")
            #expect(try source(usual, ["AWS_DEFAULT_PROFILE": "b"]).name == "[b] of \(home)/file")
        }
    }

    @Test func aWrongSettingIsNamed() {
        let wrong: [(String, String, [String: String])] = [
            ("MARTLET_S3_INSTANCE_ROLE", "", [:]), ("MARTLET_S3_INSTANCE_ROLE", "false", [:]),
            ("MARTLET_S3_INSTANCE_ROLE", "yes", Self.keys), ("AWS_EC2_METADATA_DISABLED", "TRUE", Self.instance),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "6", Self.instance),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "localhost", Self.instance),
            ("AWS_ROLE_ARN", "", Self.web), ("AWS_ENDPOINT_URL_STS", "https://u:hidden@a", Self.web),
            (Self.relative, "@hidden.example/a", [:]), (Self.relative, ".hidden.example/a", [:]),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "hidden\r\nHost: a", [Self.relative: "/a"]),
            ("MARTLET_S3_SSE", "kms", Self.keys), ("MARTLET_S3_SSE_KMS_KEY_ID", "alias/a", Self.keys),
            ("MARTLET_S3_SSE_KMS_KEY_ID", "a\nb", Self.keys.merging(["MARTLET_S3_SSE": "aws:kms"]) { $1 }),
        ]
        for (name, value, others) in wrong {
            let error: OperationError? = #expect(throws: OperationError.self, "\(name)=\(value)") {
                try source(others, [name: value])
            }
            #expect(error?.description.contains(name) == true && error?.description.contains("hidden") == false)
        }
        // Another source would give another identity.
        #expect(throws: OperationError.self) { try source(Self.web, ["AWS_PROFILE": "missing"]) }
        #expect(throws: OperationError.self) { try source(Self.web, ["AWS_ACCESS_KEY_ID": "a"]) }
    }
}
