import MartletBackupFormat
import MartletBackupStores
import TestSupport
import Testing

/// The answer to the request that completes a multipart upload is lost, and the store refuses the repetition.
@Suite(.serialized, .needsOwnProcess) struct LostAnswerTests {
    private static let bytes: [UInt8] = patterned(8 << 20 + 1)

    /// Makes the bucket drop the first answer to a completion, and refuse later ones.
    /// - Parameter object: what the bucket has afterwards under the upload's name.
    private func loseAnswer(in cloud: MockCloud, code: String, leaving object: [UInt8]?) {
        cloud.change { state in
            state.script = { request, reply, state in
                guard request.method == "POST", request.query == "uploadId=u" else { return }
                state.objects["history-1/a"] = object
                let count: Int = state.requests.count { $0.method == "POST" && $0.query == "uploadId=u" }
                if count == 1 { reply.delivery = .closedAfter(bytes: 0) } else { reply = .error(404, code) }
            }
        }
    }

    @Test(arguments: ["NoSuchUpload", "InvalidPart"]) func aCompletedUploadCounts(code: String) async throws {
        try await MockCloud.with { cloud in
            loseAnswer(in: cloud, code: code, leaving: Self.bytes)
            try cloud.store(.container).put(Self.bytes)
            #expect(cloud.state.bucketRequests.count { $0.method == "POST" } == 3)
        }
    }

    @Test(arguments: [false, true]) func aForgottenUploadMayBeMadeAgain(hasOlderObject: Bool) async throws {
        try await MockCloud.with { cloud in
            var older: [UInt8] = Self.bytes
            older[5 << 20] ^= 1
            loseAnswer(in: cloud, code: "NoSuchUpload", leaving: hasOlderObject ? older : nil)
            let error: (any Error)? = #expect(throws: (any Error).self) { try cloud.store(.container).put(Self.bytes) }
            #expect((error as? any StoreFailure)?.isPermanent == false)
        }
    }

    @Test func aForbiddenCompletionStaysAMistakeInTheSettings() async throws {
        try await MockCloud.with { cloud in
            loseAnswer(in: cloud, code: "AccessDenied", leaving: nil)
            let error: (any Error)? = #expect(throws: (any Error).self) { try cloud.store(.container).put(Self.bytes) }
            #expect((error as? any StoreFailure)?.isPermanent == true)
        }
    }
}
