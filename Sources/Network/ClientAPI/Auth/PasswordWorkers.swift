internal import MartletEtcdProto
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix
internal import Platform
internal import Synchronization

/// Hashes and checks passwords on its own threads: bcrypt takes tens of milliseconds by design. Half of the cores stay
/// free for other work, however many clients log in at once.
final class PasswordWorkers: Sendable {
    /// Bytes of the calls that may wait; more are refused as too many requests. That is room for 8,000 ordinary
    /// logins: all clients of a member log in at once when it has restarted.
    private static let queueLimit = 64 << 20
    /// What a waiting call holds besides its request.
    private static let bytesOfEachCall = 8 << 10
    /// bcrypt ignores all further bytes.
    private static let longestPassword = 72
    private static let saltBytes = 16

    private let passwords: any Passwords
    private let cost: Int
    private let threads = NIOThreadPool(numberOfThreads: max(1, Parallelism.threads / 2))
    private let waiting = Atomic<Int>(0)

    init(_ passwords: any Passwords, cost: Int) {
        self.passwords = passwords
        self.cost = cost
    }

    /// To be called before the first password comes.
    func start() { threads.start() }

    /// - Returns: bcrypt text, with a new salt.
    func hash(_ password: [UInt8], requestBytes: Int) async throws -> [UInt8] {
        guard password.count <= Self.longestPassword else {
            throw UnlistedError(.invalidArgument, "bcrypt: password length exceeds \(Self.longestPassword) bytes")
        }
        guard !password.contains(0) else {
            throw EtcdError(.invalidArgument, "martlet: a password must not hold a zero byte")
        }
        return try await run(requestBytes) { [passwords, cost] in
            var random = SystemRandomNumberGenerator()
            let salt = (0..<Self.saltBytes).map { _ in UInt8.random(in: 0...255, using: &random) }
            guard let text = passwords.bcrypt(password, salt: salt, cost: cost) else {
                throw EtcdError(.internal, "martlet: bcrypt failed")
            }
            return text
        }
    }

    /// Whether `stored`, a bcrypt text, is the hash of the password.
    func isRight(_ password: [UInt8], _ stored: [UInt8], requestBytes: Int) async throws -> Bool {
        try await run(requestBytes) { [passwords] in passwords.isRight(password, stored) }
    }

    private func run<Result: Sendable>(_ requestBytes: Int, _ body: @escaping @Sendable () throws -> Result)
        async throws -> Result
    {
        let bytes = requestBytes + Self.bytesOfEachCall
        defer { waiting.subtract(bytes, ordering: .relaxed) }
        guard waiting.add(bytes, ordering: .relaxed).newValue <= Self.queueLimit else {
            throw EtcdError.tooManyRequests
        }
        return try await threads.runIfActive(body)
    }

    func shutdown() async {
        // Fails only when it has been shut down before.
        try? await threads.shutdownGracefully()
    }
}
