import Base
import Foundation
import MartletBackupStores
import MartletStreams
import NIOHTTP1
import TestSupport
import Testing

/// Martlet's requests beside those that `Tests/Backup/Botocore/record` has got from AWS's SDK for Python.
@Suite(.serialized, .needsOwnProcess) struct BotocoreTests {
    private static let key: String = "arn:aws:kms:eu-west-1:123456789012:key/1234"

    private func recorded(_ title: String) throws -> [String] {
        let file: Data = try contents(PackageFiles.root + "/Tests/Backup/Botocore/requests.txt")
        let sections: [Substring] = String(decoding: file, as: UTF8.self).split(separator: "\n\n")
        let section: Substring = try #require(sections.first { $0.hasPrefix("[\(title)]\n") })
        return section.split(separator: "\n").dropFirst().map(String.init)
    }

    /// As `record` prints it.
    private func lines(of request: MockCloud.Request) -> [String] {
        let names: [Substring] = request.query.split(separator: "&").map { $0.prefix { $0 != "=" } }.sorted()
        let wanted: [String] =
            request.isForBucket
            ? ["x-amz-server-side-", "x-amz-security-token"]
            : ["x-aws-", "x-amz-", "authorization", "content-type"] + (request.path.contains("v1") ? ["accept:"] : [])
        let headers: [String] = request.headers.map { "\($0.name.lowercased()): \($0.value)" }.sorted()
            .filter { line in wanted.contains { line.hasPrefix($0) } }
        let form: [String] = request.path == "/" ? request.text.split(separator: "&").map(String.init).sorted() : []
        let first: String = ([request.method, request.path] + names.map(String.init)).joined(separator: " ")
        return [first] + (headers + form).map { "  " + $0 }
    }

    @Test(arguments: ["web identity", "container", "container with a file", "instance"])
    func aProviderGetsTheSameRequests(title: String) async throws {
        try await MockCloud.with { cloud throws in
            // A source that stands earlier is to win over those that are set up beside it.
            var variables: [String: String] = ["MARTLET_S3_INSTANCE_ROLE": "true", "AWS_ROLE_SESSION_NAME": "node@1"]
            if title != "instance" {
                variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = cloud.url + "/v1/credentials?id=7"
                variables["AWS_CONTAINER_AUTHORIZATION_TOKEN"] = "Basic of-the-variable"
            }
            if title == "container" { cloud.change { $0.token = "Basic of-the-variable" } }
            let providers: [String: MockCloud.Provider] = [
                "web identity": .webIdentity, "container with a file": .container,
            ]
            #expect(try cloud.store(providers[title], variables).list().isEmpty)
            #expect(try cloud.state.requests.filter { !$0.isForBucket }.flatMap(lines) == recorded(title))
        }
    }

    @Test func theSameRequestsAskForEncryption() async throws {
        try await MockCloud.with { cloud in
            let store: S3Store = try cloud.store(
                .container, ["MARTLET_S3_SSE": "aws:kms", "MARTLET_S3_SSE_KMS_KEY_ID": Self.key])
            try store.put([1])
            #expect(try store.open("history-1/a").all() == [1])
            try store.put(patterned(8 << 20 + 1))
            #expect(try cloud.state.bucketRequests.flatMap(lines) == recorded("uploads"))
        }
    }

    @Test func theSignatureIsTheSame() throws {
        let time: Int64 = try #require(RFC3339.milliseconds(of: "2026-03-01T00:00:00Z"))
        let headers: [String: String] = [
            "host": "127.0.0.1", "x-amz-server-side-encryption": "aws:kms",
            "x-amz-server-side-encryption-aws-kms-key-id": Self.key,
        ]
        let signed: [String: String] = S3Signature(MockCloud.State.credentials(1), region: "eu-west-1", time: time)
            .sign("POST", "/b/a%40b", query: "uploads=", headers: headers, body: Array("a".utf8))
        #expect(try signed["authorization"] == recorded("signature").first)
    }
}
