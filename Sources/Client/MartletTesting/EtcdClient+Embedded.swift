internal import FoundationEssentials
public import Logging
public import MartletClient
internal import MartletServer

extension EtcdClient {
    /// Starts an empty member in this process, runs `body` with a client of it, and removes the member and its data.
    ///
    /// ```swift
    /// try await EtcdClient.withEmbeddedMember { client in try await client.put("a", "1") }
    /// ```
    /// The member listens on free ports of 127.0.0.1, so tests may run in parallel.
    /// - Parameter logger: by default, nothing is logged.
    /// - Throws: what `body` throws; `EmbeddedMember.Failure` if the member cannot start.
    @discardableResult public static func withEmbeddedMember<Result>(
        logger: Logger = Logger(label: "martlet") { _ in SwiftLogNoOpLogHandler() },
        isolation: isolated (any Actor)? = #isolation, _ body: (EtcdClient) async throws -> Result
    ) async throws -> Result {
        let directory = FileManager.default.temporaryDirectory.appending(path: "martlet-\(UUID())").path
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let member = EmbeddedMember(.init(name: "test", dataDirectory: directory), logger: logger)
        // The member runs in its own task, so that a cancelled `body` can still use it to clean up.
        let running = Task { try await member.run() }
        let result: Swift.Result<Result, any Error>
        do {
            let endpoints = try await member.ready().clientURLs
            result = .success(try await withClient(.init(endpoints: endpoints), logger: logger, body))
        } catch {
            result = .failure(error)
        }
        running.cancel()
        _ = await running.result
        return try result.get()
    }
}
