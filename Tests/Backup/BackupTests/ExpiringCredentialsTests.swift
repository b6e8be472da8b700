import Foundation
import MartletBackupFormat
import MartletBackupStores
import MartletOperations
import MartletStreams
import TestSupport
import Testing

/// A store whose credentials come from a provider, in a `MockCloud` whose time can jump.
@Suite(.serialized, .needsOwnProcess) struct ExpiringCredentialsTests {
    private static let secrets: [String] = ["se/cr+et", "session/token", "claims", "token-of-imds"]

    private func failure(of work: () throws -> Any) -> String {
        let error: (any Error)? = #expect(throws: (any Error).self) { try work() }
        #expect(!(error is BackupDamage))
        let text: String = error.map { "\($0)" } ?? ""
        #expect(!Self.secrets.contains { text.contains($0) }, "\(text)")
        return text
    }

    @Test(arguments: MockCloud.Provider.allCases, [0, -7200, 7200])
    func credentialsAreRenewedInTimeWhateverTheClockSays(provider: MockCloud.Provider, skew: Int) async throws {
        try await MockCloud.with { cloud in
            cloud.change { $0.skew = .seconds(skew) }
            let store: S3Store = try cloud.store(provider)
            for number in 1...3 {
                try await eventually { try store.list().isEmpty && cloud.state.requests.last?.keyNumber == number }
                cloud.change { $0.jump += .seconds(1200) }
                _ = try store.list()
                #expect(cloud.state.expirations.count == number)
                // The kubelet's rotation.
                try "claims\(number)\n".write(toFile: cloud.tokenFile, atomically: true, encoding: .utf8)
                cloud.change { state in
                    (state.token, state.expired) = ("claims\(number)", .error(403, "Unexpected"))
                    state.jump += .seconds(700)
                }
            }
            #expect(cloud.state.warnings.isEmpty)
        }
    }

    @Test(arguments: MockCloud.Provider.allCases)
    func credentialsThatEndEarlyAreReplaced(provider: MockCloud.Provider) async throws {
        try await MockCloud.with { cloud in
            let store: S3Store = try cloud.store(provider)
            try store.put([1])
            cloud.change { ($0.expirations[0], $0.jump) = (0, .seconds(5)) }
            #expect(try store.open("history-1/a").all() == [1])
            #expect(cloud.state.bucketRequests.map(\.keyNumber) == [1, 1, 2])
        }
    }

    @Test func anUploadInPartsOutlastsItsCredentials() async throws {
        try await MockCloud.with { cloud in
            cloud.change {
                $0.script = { request, _, state in if request.method == "PUT" { state.jump += .seconds(4000) } }
            }
            let bytes: [UInt8] = patterned(8 << 20 + 1)
            try cloud.store(.webIdentity).put(bytes)
            #expect(cloud.state.objects["history-1/a"] == bytes)
            // The jumps of the client's clock and of the cloud's agree, so no request is refused.
            #expect(cloud.state.bucketRequests.map(\.keyNumber) == [1, 1, 2, 3])
        }
    }

    @Test func aProviderThatHangsHoldsUpNoRequest() async throws {
        try await MockCloud.with { cloud in
            var timeouts: S3Timeouts = S3Timeouts()
            timeouts.provider = .seconds(3600)
            let store: S3Store = try cloud.store(.container, timeouts: timeouts)
            try store.put([1])
            cloud.change { state in
                state.jump = .seconds(2000)
                state.script = { request, reply, _ in if !request.isForBucket { reply = .silence } }
            }
            try await eventually { try store.list().count == 1 && cloud.state.expirations.count == 2 }
            for _ in 0..<5 { try store.put([2]) }
            #expect(cloud.state.expirations.count == 2)
        }
    }

    @Test(arguments: [MockCloud.Reply.error(400, "ExpiredToken"), .error(403, "AccessDenied")])
    func anOutageIsReportedAndOvercome(expired: MockCloud.Reply) async throws {
        try await MockCloud.with { cloud in
            var timeouts: S3Timeouts = .brief
            timeouts.provider = .seconds(1)
            let store: S3Store = try cloud.store(.webIdentity, timeouts: timeouts)
            try await eventually { (try? store.put([1])) != nil }
            cloud.change { state in
                (state.jump, state.expired) = (.seconds(2000), expired)
                state.script = { request, reply, _ in if !request.isForBucket { reply = .silence } }
            }
            try await eventually {
                try store.list().count == 1 && cloud.state.warnings.contains { $0.hasPrefix("cannot renew") }
            }
            cloud.change { $0.jump = .seconds(5600) }
            // The object is not taken for damaged.
            #expect(failure { try store.open("history-1/a").all() }.contains("cannot be renewed: no answer from"))
            cloud.change { $0.script = { _, _, _ in } }
            try await eventually { (try? store.open("history-1/a").all()) == [1] }
        }
    }

    /// AWS extends the credentials of instances while it cannot issue new ones.
    @Test func expiredCredentialsServeWhileTheStoreTakesThem() async throws {
        try await MockCloud.with { cloud in
            cloud.change { state in
                state.lifetime = .seconds(-60)
                state.script = { _, _, state in state.expirations = state.expirations.map { _ in .max } }
            }
            try cloud.store(.instance).put([1])
            #expect(cloud.state.objects.count == 1)
        }
    }

    @Test func theInstanceIsAskedOnlyOnRequestAndOnlyWithAToken() async throws {
        try await MockCloud.with { cloud in
            let refused: Subprocess.Result = try await utl(
                ["backup", "list", "s3://b"], environment: cloud.environment(nil))
            #expect(refused.status != 0 && refused.errorText.contains("set MARTLET_S3_INSTANCE_ROLE=true"))
            #expect(cloud.state.requests.isEmpty)
            cloud.change { $0.script = { _, reply, _ in reply = .text("", status: 403) } }
            #expect(failure { try cloud.store(.instance, timeouts: .brief).list() }.contains("no token of IMDSv2"))
            #expect(Set(cloud.state.requests.map(\.path)) == ["/latest/api/token"])
        }
    }

    @Test(arguments: [
        "refused token", "missing file", "two lines", "cut short", "error with credentials", "line feed", "no time",
        "redirection", "too long",
    ])
    func aFailureIsExplainedWithoutSecrets(fault: String) async throws {
        for provider in [MockCloud.Provider.webIdentity, .container] {
            try await MockCloud.with { cloud in
                let elsewhere: String = cloud.url + "/elsewhere"
                cloud.change { state in
                    if fault == "refused token" { state.token = "another" }
                    state.script = { _, reply, _ in
                        let text: String = String(decoding: reply.body, as: UTF8.self)
                        switch fault {
                        case "cut short": reply.body.removeLast(30)
                        case "error with credentials": reply.status = 500
                        case "line feed": reply = .text(text.replacing("token+", with: "token\u{85}"))
                        case "no time": reply = .text(text.replacing(/T\d\d:/, with: " "))
                        case "redirection": reply = MockCloud.Reply(status: 307, headers: ["Location": elsewhere])
                        case "too long": reply.body += repeatElement(32, count: 64 << 10)
                        default: break
                        }
                    }
                }
                if fault == "missing file" { try FileManager.default.removeItem(atPath: cloud.tokenFile) }
                if fault == "two lines" { try Data("claims\nclaims".utf8).write(to: URL(filePath: cloud.tokenFile)) }
                let words: [String: String] = [
                    "refused token": "(secret)", "missing file": cloud.tokenFile, "two lines": "holds no token",
                    "cut short": "no valid AccessKeyId", "error with credentials": "answers 500", "line feed": "Token",
                    "no time": "no valid Expiration", "redirection": "answers 307", "too long": "more than 65536 bytes",
                ]
                let text: String = failure { try cloud.store(provider, timeouts: .brief).list() }
                #expect(text.contains("cannot get credentials from") && text.contains(words[fault] ?? "?"), "\(text)")
                #expect(!cloud.state.requests.contains { $0.isForBucket || $0.path == "/elsewhere" })
            }
        }
    }

    @Test func aFileThatIsReplacedDuringARequestCounts() async throws {
        try await MockCloud.with { cloud in
            let file: String = cloud.directory + "/credentials"
            @Sendable func write(_ number: Int) {
                let keys: S3Settings.Credentials = MockCloud.State.credentials(number)
                try? """
                [default]
                aws_access_key_id=\(keys.keyID)
                aws_secret_access_key=\(keys.secret)
                aws_session_token=\(keys.token ?? "")
                """.write(toFile: file, atomically: true, encoding: .utf8)
            }
            write(1)
            cloud.change { ($0.expirations, $0.script) = ([0, .max], { _, _, _ in write(2) }) }
            var timeouts = S3Timeouts()
            timeouts.unreported = .zero
            let store = try cloud.store(nil, ["AWS_SHARED_CREDENTIALS_FILE": file], timeouts: timeouts)
            try store.put([1])
            #expect(cloud.state.requests.map(\.keyNumber) == [1, 2])

            // A job that rewrites the file with `>` leaves it empty for a moment.
            try "".write(toFile: file, atomically: true, encoding: .utf8)
            async let upload: Void = withCheckedThrowingContinuation { done in
                Thread.detachNewThread { done.resume(with: Result { try store.put([2]) }) }
            }
            try await eventually("a retry") { cloud.state.warnings.contains { $0.contains("no AWS_ACCESS_KEY_ID") } }
            write(2)
            try await upload
        }
    }

    @Test func theProgramsWorkThroughRenewalsAndAPolicy() async throws {
        try await withMember { server, directory in
            try await MockCloud.with { cloud in
                cloud.change { ($0.lifetime, $0.demanded) = (.seconds(3), ["x-amz-server-side-encryption": "AES256"]) }
                let backup: RunningBackup = try RunningBackup(
                    directory, of: [server.endpoint], to: "s3://b",
                    environment: cloud.environment(.webIdentity).merging(["MARTLET_S3_SSE": "AES256"]) { $1 })
                try await backup.claim(put("a", into: server), remotely: true)
                let token: String = cloud.change { state in
                    defer { state.token = "another" }
                    return state.token
                }
                try await eventually(backup.log) {
                    try await put("b", into: server)
                    return backup.log.contains("warning: cannot renew the credentials from the web identity")
                }
                #expect(try await backup.metric("failures_total") > 0)
                cloud.change { $0.token = token }
                try await backup.claim(put("c", into: server), remotely: true)
                #expect(!Self.secrets.contains { backup.log.contains($0) }, "\(backup.log)")
                await backup.kill()
                let found: String = try await shell(
                    "martletctl backup get s3://b c", environment: cloud.environment(.instance)
                ).succeeded()
                #expect(found.hasSuffix("c\n1\n"))
            }
        }
    }
}
