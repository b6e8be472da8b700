import Base
import Foundation
import MartletBackupFormat
import MartletBackupStores
import MartletOperations
import MartletStreams
import TestSupport
import Testing

@Suite(.serialized, .needsOwnProcess) struct S3Tests {
    /// "GET Object" in AWS's "Signature Calculations for the Authorization Header".
    @Test func theSignatureOfTheServicesExample() throws {
        let signature = S3Signature(
            .init(keyID: "AKIAIOSFODNN7EXAMPLE", secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"),
            region: "us-east-1", time: try #require(RFC3339.milliseconds(of: "2013-05-24T00:00:00Z")))
        let headers = ["host": "examplebucket.s3.amazonaws.com", "range": "bytes=0-9"]
        let signed = signature.sign("GET", "/test.txt", query: "", headers: headers, body: [])["authorization"]
        #expect(signed?.hasSuffix("Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41") == true)
        #expect(S3Signature.text(of: ["b": "é /+~", "a-": "", "a": "="]) == "a=%3D&a-=&b=%C3%A9%20%2F%2B~")
    }

    @Test func anyTextPassesThroughXML() {
        var random = SeededGenerator(seed: 46)
        let pieces = ["a", "&", "<", ">", "\"", "&amp;", "&#", ";", "é", "\u{301}", "<Key>", "</Key>", "&#x110000;"]
        for _ in 0..<500 {
            let text = (0..<random.next(below: 8)).map { _ in pieces[random.next(below: pieces.count)] }.joined()
            #expect(XMLText(Array("<A><Key>\(XMLText.escape(text))</Key></A>".utf8))["Key"] == text)
            #expect(XMLText(Array(text.utf8)).elements("Key").count <= text.ranges(of: "</Key").count)
        }
        #expect(XMLText(Array("<K>&quot;&#x41;&lt;&x;&</K>".utf8))["K"] == "\"A<&x;&")
    }

    @Test func settingsAreCheckedAndAFileOfCredentialsIsRead() async throws {
        let known = ["AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"]
        for url in ["s3://", "s3:///p", "s3://a b/p", "s3://b/../p", "s3://b@host/p", "gs://b"] {
            #expect(throws: OperationError.self, "\(url)") { try S3Settings(url, environment: known) }
        }
        for (name, value) in [("AWS_ENDPOINT_URL", "host:9000"), ("AWS_REGION", "a/b"), ("AWS_SECRET_ACCESS_KEY", "")] {
            #expect(throws: OperationError.self, "\(name)") {
                try S3Settings("s3://b", environment: known.merging([name: value]) { $1 })
            }
        }
        try await withDirectory { directory in
            let text =
                "[other]\r\naws_access_key_id = a\r\naws_secret_access_key=b=\r\n[default]\naws_access_key_id=c\n"
            try text.write(toFile: directory + "/file", atomically: true, encoding: .utf8)
            let file = ["AWS_SHARED_CREDENTIALS_FILE": directory + "/file"]
            #expect(throws: OperationError.self) { try S3Settings("s3://b", environment: file) }
            _ = try S3Settings("s3://b", environment: file.merging(["AWS_PROFILE": "other"]) { $1 })
        }
    }

    @Test func partsPagesAndRefusals() async throws {
        try await ObjectStore.with { server in
            let store = try server.store("a b+c&é/d%2F")
            #expect(try await server.curl("POST", "backups/plain/history-left?uploads=").status == 0)
            let block = (0..<65_521).map { UInt8(truncatingIfNeeded: $0 &* $0 / 3) }
            for size in [0, 1, 128 << 10, 8 << 20, 16 << 20 + 1] {
                let bytes = Array(Array(repeatElement(block, count: size / block.count + 1).joined()).prefix(size))
                for store in size > 8 << 20 ? [store, try server.store("plain")] : [store] {
                    try store.write(Pieces(bytes, size: 1 << 20), size: Int64(size), to: "history-1/\(size)")
                    #expect(try store.open("history-1/\(size)").all() == bytes)
                }
            }
            // Another writer's upload.
            #expect(try await server.curl("GET", "backups?uploads=").succeeded().contains("history-left"))
            for number in 0..<1000 { try store.write(Pieces([1]), size: 1, to: "history-2/\(number)") }
            for _ in 0..<2 { try store.remove("history-1/1") }
            // The empty object counts as missing.
            #expect(try Set(store.list()).count == 1003 && server.store("a b").list().isEmpty)
            #expect(#expect(throws: BackupDamage.self) { try store.open("history-1/1").all() }?.isMissing == true)

            func list(_ url: String, _ changed: [String: String] = [:]) async throws -> String {
                try await utl(["backup", "list", url], environment: server.environment.merging(changed) { $1 })
                    .errorText
            }
            #expect(try await list("s3://backups", ["AWS_SECRET_ACCESS_KEY": "x"]).contains("SignatureDoesNotMatch"))
            #expect(try await list("s3://missing").contains("NoSuchBucket"))
        }
    }
}
