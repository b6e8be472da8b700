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

/// `--initial-root-password-file`: a founding member enables authentication before it listens for clients.
///
/// Each founder proposes the same ordinary entries, and the first one's count. An empty file, made before the log, says
/// that the member has not seen the end of that; so a crash does not leave the cluster open, and a data directory
/// without the file is never changed. etcd ignores it.
struct InitialRoot {
    /// bcrypt ignores further bytes.
    private static let longestPassword: Int = 72
    /// The revision of users and roles when root has its role.
    private static let lastAuthRevision: UInt64 = 4

    private let marker: String
    private let hashedPassword: String
    private let logger: Logger

    /// Nil if there is nothing to do. To be called before the member opens its data directory.
    init?(_ path: String, _ settings: MemberConfiguration, cost: Int, logger: Logger) throws {
        let (disk, directory): (LinuxDisk, String) = (LinuxDisk(), settings.dataDirectory + "/member")
        (marker, self.logger) = (directory + "/initial-root-pending", logger)
        let isFounder: Bool = try !settings.hasLog(on: disk) && settings.joining == nil
        guard !path.isEmpty, settings.joining == nil else {
            guard try disk.exists(marker) else { return nil }
            logger.warning("an earlier start was to enable authentication, and this one will not")
            try disk.remove(marker)
            return nil
        }
        guard try isFounder || disk.exists(marker) else { return nil }
        let salt: [UInt8] = (0..<16).map { _ in .random(in: .min ... .max) }
        guard let hash = LinuxPasswords().bcrypt(try Self.password(in: path), salt: salt, cost: cost) else {
            throw ValueError("--initial-root-password-file: \(path) holds a zero byte")
        }
        hashedPassword = Data(hash).base64EncodedString()
        guard try !disk.exists(marker) else { return }
        try FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        try disk.open(marker, .create).close()
        try disk.syncDirectory(directory)
    }

    /// The file's one line, without its end.
    private static func password(in path: String) throws(ValueError) -> [UInt8] {
        var bytes: [UInt8]
        do throws(DiskError) {
            let file: any DiskFile = try LinuxDisk().open(path, .read)
            defer { try? file.close() }
            bytes = try file.read(at: 0, count: 4 * longestPassword)
        } catch {
            throw ValueError("--initial-root-password-file: open \(path): \(error.reason.text)")
        }
        if bytes.starts(with: "\u{FEFF}".utf8) { bytes.removeFirst(3) }
        while bytes.last.map("\n\r".utf8.contains) == true { bytes.removeLast() }
        // Nobody would know why the log-in fails.
        guard (1...longestPassword).contains(bytes.count), !bytes.contains(where: "\n\r".utf8.contains),
            let text = String(validating: bytes, as: UTF8.self), text.trimmingWhitespace == text
        else {
            throw ValueError(
                "--initial-root-password-file: \(path) must hold one line of text of 1 to \(longestPassword) bytes, "
                    + "without white space at its ends")
        }
        return bytes
    }

    /// Waits for the other founders as long as it takes.
    /// - Returns: false if the member has ended first.
    func enableAuthentication(at member: any MemberHandle, unless hasEnded: () -> Bool) async throws -> Bool {
        var (lastWarning, pause): (ContinuousClock.Instant, Duration) = (.now, .milliseconds(20))
        while !hasEnded() {
            do {
                guard try await advance(member) else { continue }
                try LinuxDisk().remove(marker)
                return true
            } catch let error as EtcdError {
                // Another founder may have been quicker with a step: the next round sees that.
                if lastWarning.duration(to: .now) > .seconds(5) {
                    lastWarning = .now
                    logger.warning(
                        "clients are not served until authentication is enabled, which needs a quorum",
                        metadata: ["error": "\(error.message)"])
                }
                try await Task.sleep(for: pause)
                pause = min(pause * 2, .milliseconds(500))
            }
        }
        return false
    }

    /// Takes the next step.
    /// - Returns: whether none is left.
    private func advance(_ member: any MemberHandle) async throws -> Bool {
        let status: Etcdserverpb_AuthStatusResponse
        do { status = try .init(serializedBytes: await member.response(to: .auth(.status))) } catch let error
            as EtcdError where error == .userEmpty
        {
            status = .with { $0.enabled = true }
        }
        guard !status.enabled else {
            logger.info("authentication is enabled for the new cluster")
            return true
        }
        func ask<Response: Message>(_ body: ClientRequest.Body) async throws -> Response {
            try await Response(serializedBytes: member.response(to: body))
        }
        let users: Etcdserverpb_AuthUserListResponse = try await ask(.auth(.users))
        let roles: Etcdserverpb_AuthRoleListResponse = try await ask(.auth(.roles))
        let leases: Etcdserverpb_LeaseLeasesResponse = try await ask(.leases)
        // A founder may start for the first time when the others have long been in use.
        guard status.header.revision <= 1, status.authRevision <= Self.lastAuthRevision, leases.leases.isEmpty,
            (users.users + roles.roles).allSatisfy({ $0 == "root" })
        else {
            logger.warning("--initial-root-password-file is ignored: the cluster is in use, without authentication")
            return true
        }
        let root: Etcdserverpb_AuthUserGetResponse? =
            users.users.isEmpty ? nil : try await ask(.auth(.user(Array("root".utf8))))
        let step: (kind: AuthOperation.Change, request: any Message) =
            if root == nil {
                (
                    .authUserAdd,
                    Etcdserverpb_AuthUserAddRequest.with { ($0.name, $0.hashedPassword) = ("root", hashedPassword) }
                )
            } else if roles.roles.isEmpty {
                (.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = "root" })
            } else if root?.roles.isEmpty == true {
                (
                    .authUserGrantRole,
                    Etcdserverpb_AuthUserGrantRoleRequest.with { ($0.user, $0.role) = ("root", "root") }
                )
            } else {
                (.authEnable, Etcdserverpb_AuthEnableRequest())
            }
        _ = try await member.response(to: .auth(.change(step.kind, step.request.serializedBytes())))
        return false
    }
}

extension MemberHandle {
    /// Asks as a client without credentials. Returns at once when the task is cancelled.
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
