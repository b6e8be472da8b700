internal import ArgumentParser
internal import MartletHTTP2
internal import NIOCore
internal import NIOPosix

extension ServerOptions {
    /// Runs `body` with `count` connections that share one event loop, and closes them afterwards.
    func withConnections<R: Sendable>(
        _ count: Int, _ body: (_ connections: [GRPCClientConnection], _ loop: any EventLoop) async throws -> R
    ) async throws -> R {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let result: Result<R, any Error>
        do {
            let client = try client()
            var connections: [GRPCClientConnection] = []
            for _ in 0..<count {
                connections.append(
                    try await GRPCClientConnection.connect(host: host, port: port, group: group, configuration: client)
                        .get())
            }
            result = .success(try await body(connections, group.next()))
            for connection in connections { try? await connection.close().get() }
        } catch {
            result = .failure(error)
        }
        try await group.shutdownGracefully()
        return try result.get()
    }
}

/// The option that identifies the server's process on this machine, so that its resource usage can be reported.
struct ProcessOptions: ParsableArguments {
    @Option(help: "The server's process ID, if it runs on this machine, to report its processor time and memory.")
    var pid: Int?

    func validate() throws {
        if let pid, ProcessUsage(of: pid) == nil { throw ValidationError("there is no process \(pid) (--pid)") }
    }
}

/// An error that makes a measurement invalid, such as a wrong response.
struct LoadFailure: Error, CustomStringConvertible {
    let description: String
}
