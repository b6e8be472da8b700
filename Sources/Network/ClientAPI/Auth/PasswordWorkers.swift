internal import MartletEtcdProto
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix
internal import Platform

/// Hashes and checks passwords on a dedicated thread pool, because bcrypt takes tens of milliseconds by design. The
/// pool leaves half of the cores free for other work, however many clients log in at once. Calls that wait for the pool
/// count against their clients' limits on work in progress.
final class PasswordWorkers: Sendable {
    /// The maximum length of a password in bytes. bcrypt would ignore any further bytes.
    private static let longestPassword = 72
    private static let saltBytes = 16

    private let passwords: any Passwords
    private let cost: Int
    private let threads = NIOThreadPool(numberOfThreads: max(1, Parallelism.threads / 2))

    init(_ passwords: any Passwords, cost: Int) {
        self.passwords = passwords
        self.cost = cost
    }

    /// Starts the threads. This must be called before the first password is hashed or checked.
    func start() { threads.start() }

    /// Returns the bcrypt hash of a password, made with a new random salt.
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

    /// Returns whether `stored` is a bcrypt hash of `password`.
    func isRight(_ password: [UInt8], _ stored: [UInt8]) async throws -> Bool {
        try await threads.runIfActive { [passwords] in passwords.isRight(password, stored) }
    }

    func shutdown() async {
        // The shutdown fails only if the pool has already been shut down.
        try? await threads.shutdownGracefully()
    }
}
