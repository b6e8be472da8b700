internal import Base
internal import FoundationEssentials
internal import Logging
internal import MartletClientAPI
internal import MartletEtcdProto
internal import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletPlatformLinux
internal import Platform
internal import SwiftProtobuf

/// Implements `--initial-root-password-file`: a member sets root's password and enables authentication before it
/// listens for clients. Each member with the flag proposes the same ordinary auth requests, and the first to be
/// committed take effect.
///
/// A member changes nothing if it joined an existing cluster, or has ever seen authentication enabled, because the
/// current setting is then an operator's decision. Both conditions are recorded as marker files in the member's
/// directory, even when the flag is not set.
struct InitialRoot {
    private static let flag: String = "--initial-root-password-file"

    private let path: String
    private let cost: Int
    private let logger: Logger
    private var hashedPassword: String?
    /// Whether this member has set root's password. Until then, an existing root user may have any password.
    private var hasSetPassword: Bool = false

    /// Returns nil if there is nothing to set up. Call this before the member opens its data directory.
    /// - Throws: if the member is new and the file holds no password. A member with data starts anyway, because the
    ///   others may need it for a quorum.
    init?(_ path: String, _ settings: MemberConfiguration, cost: Int, logger: Logger) throws {
        let disk: LinuxDisk = LinuxDisk()
        guard !path.isEmpty, settings.joining == nil, try !disk.exists(Self.joinMarker(of: settings)),
            try !disk.exists(settings.authenticationMarkerPath)
        else { return nil }
        self.path = path
        self.cost = cost
        self.logger = logger
        if try !settings.hasLog(on: disk) { hashedPassword = try hashPassword() }
    }

    /// Creates the file `joined` if this member joins an existing cluster, so that later starts leave root's password
    /// alone. Call this after the member has opened its data directory.
    static func recordJoin(_ settings: MemberConfiguration) throws {
        if settings.joining != nil { try LinuxDisk().createMarker(joinMarker(of: settings)) }
    }

    private static func joinMarker(of settings: MemberConfiguration) -> String { settings.memberDirectory + "/joined" }

    private func hashPassword() throws(ValueError) -> String {
        let salt: [UInt8] = (0..<16).map { _ in .random(in: .min ... .max) }
        return Data(try PasswordFile(path, flag: Self.flag).hash(salt: salt, cost: cost)).base64EncodedString()
    }

    /// Sets up root and enables authentication. Waits without a timeout for a quorum, and for the file to hold a
    /// password.
    /// - Returns: false if the member has ended first.
    mutating func enableAuthentication(at member: any MemberHandle, unless hasEnded: () -> Bool) async throws -> Bool {
        var lastWarning: ContinuousClock.Instant = .now
        var pause: Duration = .milliseconds(20)
        while !hasEnded() {
            do {
                if try await performNextStep(member) { return true }
            } catch  where error is EtcdError || error is ValueError {
                // Retry after an error. Another member may have made the same change first, which the next attempt will
                // see.
                if lastWarning.duration(to: .now) > .seconds(5) {
                    lastWarning = .now
                    let need: String = error is ValueError ? "root's password" : "a quorum"
                    logger.warning(
                        "clients are not served until authentication is enabled, which needs \(need)",
                        metadata: ["flag": "--initial-root-password-file", "error": "\(error)"])
                }
                try await Task.sleep(for: pause)
                pause = min(pause * 2, .milliseconds(500))
            }
        }
        return false
    }

    /// Performs the next step of setting up root and enabling authentication.
    /// - Returns: whether the setup is complete.
    private mutating func performNextStep(_ member: any MemberHandle) async throws -> Bool {
        // Check the member's local state first, which needs no quorum. A learner has nothing to do, because it must
        // have joined the cluster.
        let before: MemberStatistics = try await member.statistics()
        if before.hasSeenAuthentication || before.isLearner { return true }
        // This read waits until the member has caught up.
        let users: Etcdserverpb_AuthUserListResponse = try await member.ask(.users)
        let known: MemberStatistics = try await member.statistics()
        if known.hasSeenAuthentication { return true }
        let step: (kind: AuthOperation.Change, request: any Message) = try await nextStep(
            hasRoot: users.users.contains("root"), known, member)
        _ = try await member.response(to: .auth(.change(step.kind, step.request.serializedBytes())))
        if step.kind == .authUserAdd || step.kind == .authUserChangePassword { hasSetPassword = true }
        if step.kind == .authEnable { logger.info("--initial-root-password-file has enabled authentication") }
        return false
    }

    private mutating func nextStep(
        hasRoot: Bool, _ known: MemberStatistics, _ member: any MemberHandle
    ) async throws -> (kind: AuthOperation.Change, request: any Message) {
        let hash: String = try hashedPassword ?? hashPassword()
        hashedPassword = hash
        // In a 3.4 cluster, send the password in clear text too. etcd 3.4 ignores the hash, and would give root an
        // empty password.
        let clear: String =
            known.clusterVersion.hasPrefix("3.4.")
            ? String(decoding: try PasswordFile(path, flag: Self.flag).password, as: UTF8.self) : ""
        guard hasRoot else {
            let addition = Etcdserverpb_AuthUserAddRequest.with {
                $0.name = "root"
                $0.password = clear
                $0.hashedPassword = hash
            }
            return (.authUserAdd, addition)
        }
        // A user that was created without a password cannot be given one, so root is deleted and added again.
        if known.rootTakesNoPassword {
            return (.authUserDelete, Etcdserverpb_AuthUserDeleteRequest.with { $0.name = "root" })
        }
        guard hasSetPassword else {
            let change = Etcdserverpb_AuthUserChangePasswordRequest.with {
                $0.name = "root"
                $0.password = clear
                $0.hashedPassword = hash
            }
            return (.authUserChangePassword, change)
        }
        let roles: Etcdserverpb_AuthRoleListResponse = try await member.ask(.roles)
        guard roles.roles.contains("root") else {
            return (.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = "root" })
        }
        let root: Etcdserverpb_AuthUserGetResponse = try await member.ask(.user(Array("root".utf8)))
        guard root.roles.contains("root") else {
            let grant = Etcdserverpb_AuthUserGrantRoleRequest.with {
                $0.user = "root"
                $0.role = "root"
            }
            return (.authUserGrantRole, grant)
        }
        return (.authEnable, Etcdserverpb_AuthEnableRequest())
    }
}

extension MemberHandle {
    /// Returns the member's current statistics. Throws at once when the task is cancelled.
    fileprivate func statistics() async throws -> MemberStatistics {
        let (stream, continuation) = AsyncStream<MemberStatistics>.makeStream()
        guard withStatistics({ continuation.yield($0) }) else { throw EtcdError.tooManyRequests }
        for await statistics in stream { return statistics }
        throw CancellationError()
    }

    fileprivate func ask<Response: Message>(_ operation: AuthOperation) async throws -> Response {
        try await Response(serializedBytes: response(to: .auth(operation)))
    }

    /// Sends a request as a client without credentials, and returns the response. Throws at once when the task is
    /// cancelled.
    fileprivate func response(to body: ClientRequest.Body) async throws -> [UInt8] {
        let sink: SingleResponse = SingleResponse()
        let deadline: Instant = LinuxClock().now() + .seconds(5)
        guard submit([ClientRequest(callID: 1, body: body, deadline: deadline)], sink: sink, isIdle: false) else {
            throw EtcdError.tooManyRequests
        }
        for try await bytes in sink.stream { return bytes }
        throw CancellationError()
    }
}

private final class SingleResponse: ResponseSink {
    let stream: AsyncThrowingStream<[UInt8], any Error>
    private let continuation: AsyncThrowingStream<[UInt8], any Error>.Continuation

    init() { (stream, continuation) = AsyncThrowingStream.makeStream() }

    func deliver(_ batch: consuming ResponseBatch) {
        guard let response = batch.responses.first else { return }
        if let error = response.error { return continuation.finish(throwing: error) }
        continuation.yield(Array(batch.bytes[response.range]))
    }
}
