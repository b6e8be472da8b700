package import FoundationEssentials
internal import MartletAuth
package import MartletEtcdProto
package import MartletMemberCore
internal import SwiftProtobuf

/// Lets the Lock, Election and Auth services send requests to the member and open watches, on behalf of one client.
/// Usable from any task.
package struct LocalMember: Sendable {
    package typealias Events = AsyncThrowingStream<Etcdserverpb_WatchResponse, any Error>
    package typealias Call = @Sendable (Method, [UInt8], CallCredentials) async throws -> [UInt8]
    package typealias AuthCall = @Sendable (AuthOperation, CallCredentials) async throws -> [UInt8]
    package typealias Watch = @Sendable (_ key: Data, _ rangeEnd: Data, _ revision: Int64, CallCredentials) -> Events
    /// One attempt at a background operation. It returns true when no retry is needed.
    package typealias Attempt = @Sendable () async -> Bool

    private var credentials: CallCredentials
    private let submit: Call
    private let submitAuth: AuthCall
    private let openWatch: Watch
    /// Retries an attempt in the background, with backoff, until it returns true or the server stops.
    let retryInBackground: @Sendable (@escaping Attempt) -> Void

    package init(
        _ credentials: CallCredentials, call: @escaping Call, auth: @escaping AuthCall, watch: @escaping Watch,
        retryInBackground: @escaping @Sendable (@escaping Attempt) -> Void
    ) {
        self.credentials = credentials
        submit = call
        submitAuth = auth
        openWatch = watch
        self.retryInBackground = retryInBackground
    }

    /// Checks the client's token once, now, and returns a copy of `self` that keeps working after the token expires.
    /// Each later request has the permissions that the token's user has at the time of that request.
    func authenticatedOnce() async throws -> LocalMember {
        guard credentials.credentials.isToken else { return self }
        let identity: ClientIdentity = try ClientIdentity(encoded: await auth(.identity))
        // While authentication is off, the token has not been checked, so keep sending the token itself.
        return identity == .anonymous ? self : acting(as: .authenticated(identity))
    }

    /// A copy of `self` that acts as the root user. It is for cleaning up after a call, which must not depend on the
    /// caller's permissions.
    var asRoot: LocalMember { acting(as: .root) }

    private func acting(as credentials: ClientCredentials) -> LocalMember {
        var member: LocalMember = self
        member.credentials = CallCredentials(credentials)
        return member
    }

    /// Submits an encoded request; the result is the encoded response.
    func call(_ method: Method, _ message: [UInt8]) async throws -> [UInt8] {
        try await submit(method, message, credentials)
    }

    /// Submits a request about users and roles.
    func auth(_ operation: AuthOperation) async throws -> [UInt8] { try await submitAuth(operation, credentials) }

    /// Throws unless the client may write `key`. The member judges by its own state, so call this after a linearizable
    /// read.
    func requireWriteAccess(to key: Data) async throws {
        // A client without credentials could make that read only because authentication is off.
        if credentials.credentials == .none { return }
        _ = try await auth(.writer(Array(key)))
    }

    /// Watches keys from `revision` on, until the task that reads the stream ends or is cancelled. The stream also ends
    /// if a compaction has removed events that the watch needs, and the caller must then read the keys again.
    func watch(_ key: Data, to rangeEnd: Data, from revision: Int64) -> Events {
        openWatch(key, rangeEnd, revision, credentials)
    }

    func range(_ request: Etcdserverpb_RangeRequest) async throws -> Etcdserverpb_RangeResponse {
        try Etcdserverpb_RangeResponse(serializedBytes: await call(.range, request.serializedBytes()))
    }

    func txn(_ request: Etcdserverpb_TxnRequest) async throws -> Etcdserverpb_TxnResponse {
        try Etcdserverpb_TxnResponse(serializedBytes: await call(.txn, request.serializedBytes()))
    }

    @discardableResult
    func delete(_ key: Data) async throws -> Etcdserverpb_DeleteRangeResponse {
        let request = Etcdserverpb_DeleteRangeRequest.with { $0.key = key }
        return try Etcdserverpb_DeleteRangeResponse(
            serializedBytes: await call(.deleteRange, request.serializedBytes()))
    }

    func grantLease(seconds: Int64) async throws -> Int64 {
        let request = Etcdserverpb_LeaseGrantRequest.with { $0.ttl = seconds }
        return try Etcdserverpb_LeaseGrantResponse(
            serializedBytes: await call(.leaseGrant, request.serializedBytes())
        ).id
    }
}
