internal import MartletEtcdProto
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix
internal import Platform

/// Hashes and checks passwords on its own threads: bcrypt takes tens of milliseconds by design. Half of the cores stay
/// free for other work, however many clients log in at once. The calls that wait count as their clients' work.
final class PasswordWorkers: Sendable {
    /// bcrypt ignores all further bytes.
    private static let longestPassword = 72
    private static let saltBytes = 16

    private let passwords: any Passwords
    private let cost: Int
    private let threads = NIOThreadPool(numberOfThreads: max(1, Parallelism.threads / 2))

    init(_ passwords: any Passwords, cost: Int) {
        self.passwords = passwords
        self.cost = cost
    }

    /// To be called before the first password comes.
    func start() { threads.start() }

    /// - Returns: bcrypt text, with a new salt.
    func hash(_ password: [UInt8]) async throws -> [UInt8] {
        guard password.count <= Self.longestPassword else {
            throw UnlistedError(.invalidArgument, "bcrypt: password length exceeds \(Self.longestPassword) bytes")
        }
        guard !password.contains(0) else {
            throw EtcdError.zeroByteInPassword
        }
        return try await threads.runIfActive { [passwords, cost] in
            var random = SystemRandomNumberGenerator()
            let salt = (0..<Self.saltBytes).map { _ in UInt8.random(in: 0...255, using: &random) }
            guard let text = passwords.bcrypt(password, salt: salt, cost: cost) else {
                throw EtcdError(.internal, "martlet: bcrypt failed")
            }
            return text
        }
    }

    /// Whether `stored`, a bcrypt text, is the hash of the password.
    func isRight(_ password: [UInt8], _ stored: [UInt8]) async throws -> Bool {
        try await threads.runIfActive { [passwords] in passwords.isRight(password, stored) }
    }

    func shutdown() async {
        // Fails only when it has been shut down before.
        try? await threads.shutdownGracefully()
    }
}
