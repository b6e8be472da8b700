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
/// A member changes nothing if it has ever seen authentication enabled, because the current setting is then an
/// operator's decision. A member that has joined the cluster knows less of its past, so it also leaves an existing root
/// alone; see `mayActAfterJoining`. Both facts are recorded as marker files in the member's directory, even when the
/// flag is not set.
struct InitialRoot {
    private static let flag: String = "--initial-root-password-file"

    private struct Password {
        let clear: [UInt8]
        /// The bcrypt hash in Base64, as a log entry holds it.
        let hashed: String
    }

    private let path: String
    private let cost: Int
    private let logger: Logger
    private let hasJoined: Bool
    /// The password from the file, once it has been read.
    private var password: Password?
    /// Whether root is known to have got the file's password. Until then, an existing root may have any password.
    private var isPasswordSet: Bool = false

    /// Returns nil if there is nothing to set up. Call this before the member opens its data directory.
    /// - Throws: if the member bootstraps a cluster and the file holds no password. Any other member starts anyway,
    ///   because the others may need it for a quorum.
    init?(_ path: String, _ settings: MemberConfiguration, cost: Int, logger: Logger) throws {
        let disk: LinuxDisk = LinuxDisk()
        guard !path.isEmpty, try !disk.exists(settings.authenticationMarkerPath) else { return nil }
        self.path = path
        self.cost = cost
        self.logger = logger
        hasJoined = try settings.joining != nil || disk.exists(Self.joinMarker(of: settings))
        if !hasJoined, try !settings.hasLog(on: disk) { _ = try readPassword() }
    }

    /// Creates the file `joined` if this member joins an existing cluster, so that later starts leave root's password
    /// alone. Call this after the member has opened its data directory.
    static func recordJoin(_ settings: MemberConfiguration) throws {
        if settings.joining != nil { try LinuxDisk().createMarker(joinMarker(of: settings)) }
    }

    private static func joinMarker(of settings: MemberConfiguration) -> String { settings.memberDirectory + "/joined" }

    private mutating func readPassword() throws(ValueError) -> Password {
        if let password { return password }
        let file: PasswordFile = try PasswordFile(path, flag: Self.flag)
        let salt: [UInt8] = (0..<16).map { _ in .random(in: .min ... .max) }
        let hash: [UInt8] = try file.hash(salt: salt, cost: cost)
        let read: Password = Password(clear: file.password, hashed: Data(hash).base64EncodedString())
        password = read
        return read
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
                    let need: String = error is ValueError ? "root's password" : "the other members"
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
        // Check the member's local state first, which needs no quorum.
        if try await member.statistics().hasSeenAuthentication { return true }
        // This read is linearizable, so an empty or lagging store is not taken for a cluster without root.
        let setup: RootSetup = try await RootSetup(encoded: member.response(to: .auth(.rootSetup)))
        let known: MemberStatistics = try await member.statistics()
        if known.hasSeenAuthentication { return true }
        // A learner has joined the cluster even if etcd made its directory, which then has no marker.
        if hasJoined || known.isLearner, try !mayActAfterJoining(setup) {
            logger.warning("--initial-root-password-file leaves authentication off, because root was set up before")
            return true
        }
        let step: (kind: AuthOperation.Change, request: any Message) = try nextStep(setup)
        _ = try await member.response(to: .auth(.change(step.kind, step.request.serializedBytes())))
        if step.kind == .authUserAdd || step.kind == .authUserChangePassword { isPasswordSet = true }
        if step.kind == .authEnable { logger.info("--initial-root-password-file has enabled authentication") }
        return false
    }

    /// Returns whether a member that has joined the cluster may continue the setup. It may if there is no root. It also
    /// may if root has the file's password, because another member is then half way through the same steps, or has died
    /// there. It never may once authentication has been enabled.
    private mutating func mayActAfterJoining(_ setup: RootSetup) throws(ValueError) -> Bool {
        if setup.wasEverEnabled { return false }
        guard setup.hasUser else { return true }
        if setup.passwordHash.isEmpty { return false }
        if !isPasswordSet { isPasswordSet = LinuxPasswords().isRight(try readPassword().clear, setup.passwordHash) }
        return isPasswordSet
    }

    private mutating func nextStep(_ setup: RootSetup) throws -> (kind: AuthOperation.Change, request: any Message) {
        let password: Password = try readPassword()
        // The member removes the clear text before it proposes a request, unless a member of etcd 3.4 needs it.
        let clear: String = String(decoding: password.clear, as: UTF8.self)
        guard setup.hasUser else {
            let addition = Etcdserverpb_AuthUserAddRequest.with {
                $0.name = "root"
                $0.password = clear
                $0.hashedPassword = password.hashed
            }
            return (.authUserAdd, addition)
        }
        // A user that was created without a password cannot be given one, so root is deleted and added again.
        if setup.takesNoPassword {
            return (.authUserDelete, Etcdserverpb_AuthUserDeleteRequest.with { $0.name = "root" })
        }
        guard isPasswordSet else {
            let change = Etcdserverpb_AuthUserChangePasswordRequest.with {
                $0.name = "root"
                $0.password = clear
                $0.hashedPassword = password.hashed
            }
            return (.authUserChangePassword, change)
        }
        guard setup.hasRole else { return (.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = "root" }) }
        guard setup.isRoleGranted else {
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
