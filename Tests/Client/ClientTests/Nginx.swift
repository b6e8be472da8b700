import Foundation
import TestSupport

/// An nginx that passes gRPC calls on, with one port for each member. It ends when this object is released.
final class Nginx: Sendable {
    private static let path: String = "/usr/sbin/nginx"

    /// The addresses at which nginx listens, in the order of the members.
    let endpoints: [String]
    private let process: ChildProcess

    /// Returns whether nginx is installed, and skips the test if it is not.
    static func isInstalled() -> Bool {
        if FileManager.default.isExecutableFile(atPath: path) { return true }
        Skip.test("the client behind nginx (get it with `apt-get install nginx`)")
        return false
    }

    /// Starts nginx with the limits and timeouts of `deploy/proxies/nginx.conf`, but without TLS.
    /// - Parameter directory: an existing folder for the files of nginx.
    init(before members: [TestServer], in directory: String) throws {
        endpoints = members.map { _ in "127.0.0.1:\(LoopbackPorts.next())" }
        let folders: [String] = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map {
            "\($0)_temp_path \(directory);"
        }
        let servers: [String] = zip(endpoints, members).map { endpoint, member in
            "server { listen \(endpoint) http2; location / { grpc_pass \(member.endpoint); } }"
        }
        let configuration: String = """
            daemon off; master_process off; pid \(directory)/nginx.pid; events {}
            http {
                access_log off; client_max_body_size 0; client_body_timeout 24h;
                grpc_read_timeout 24h; grpc_send_timeout 24h;
                \(folders.joined(separator: " "))
                \(servers.joined(separator: " "))
            }
            """
        let log: String = directory + "/nginx.log"
        try configuration.write(toFile: directory + "/nginx.conf", atomically: false, encoding: .utf8)
        process = try ChildProcess(
            Self.path, ["-e", "stderr", "-c", directory + "/nginx.conf"], outputPath: log, errorPath: log)
    }

    deinit { process.signal(.kill) }
}
