import Foundation
import MartletBackupStores
import MartletStreams
import TestSupport
import Testing

/// SeaweedFS on loopback, with the bucket `backups` and one user.
final class ObjectStore {
    let environment: [String: String]
    let child: ChildProcess

    private init(_ program: String, in directory: String) throws {
        let user = #"{"name":"a","credentials":[{"accessKey":"key","secretKey":"se/cr+et"}],"actions":["Admin"]}"#
        try #"{"identities":[\#(user)]}"#.write(toFile: directory + "/s3.json", atomically: true, encoding: .utf8)
        let port = LoopbackPorts.next()
        environment = [
            "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "se/cr+et", "AWS_SESSION_TOKEN": "",
            "AWS_ENDPOINT_URL_S3": "http://127.0.0.1:\(port)",
        ]
        let ports = ["master.port", "volume.port", "filer.port"].flatMap { [$0, $0 + ".grpc"] } + ["s3.port.grpc"]
        child = try ChildProcess(
            program,
            ["server", "-dir=\(directory)", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]
                + ["-master.peers=none", "-master.volumeSizeLimitMB=64", "-volume.max=99", "-volume.minFreeSpace=0"]
                + ["-s3", "-s3.port=\(port)", "-s3.port.iceberg=0", "-s3.config=\(directory)/s3.json"]
                + ["filer", "s3"].map { "-\($0).localSocket=\(directory)/\($0).socket" }
                + ports.map { "-\($0)=\(LoopbackPorts.next())" },
            outputPath: directory + "/log", errorPath: directory + "/log")
    }

    deinit { child.signal(.kill) }

    func store(_ prefix: String) throws -> S3Store {
        try S3Store(S3Settings("s3://backups/\(prefix)", environment: environment))
    }

    /// With curl's own signature.
    func curl(_ method: String, _ target: String) async throws -> Subprocess.Result {
        try await shell(
            "curl -sf --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 -u key:se/cr+et -X \(method) "
                + "-H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' \"$AWS_ENDPOINT_URL_S3/\"'\(target)'",
            environment: environment)
    }

    static func with(_ body: (ObjectStore) async throws -> Void) async throws {
        guard let program = Programs.seaweed(for: "backups in S3") else { return }
        try await withDirectory { directory in
            let server = try ObjectStore(program, in: directory)
            try await eventually(
                String(decoding: (try? contents(directory + "/log").suffix(2000)) ?? Data(), as: UTF8.self)
            ) {
                try await server.curl("PUT", "backups").status == 0
            }
            try await body(server)
            server.child.signal(.kill)
            _ = await server.child.waitForEnd()
        }
    }
}
