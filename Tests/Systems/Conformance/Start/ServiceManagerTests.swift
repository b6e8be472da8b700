import Foundation
import TestSupport
import Testing

/// What systemd hears of a service of `Type=notify`, as Debian's unit for etcd is.
@Suite(.needsOwnProcess) struct ServiceManagerTests {
    @Test func hearsThatTheServerIsReadyAndThatItStops() async throws {
        guard let program = Programs.martlet(for: "notices for systemd") else { return }
        let directory = try PackageFiles.temporaryDirectory("notify")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let notices = try DatagramReceiver(at: directory + "/notify")
        let options = TestServer.Options(
            dataDirectory: directory + "/data", environment: ["NOTIFY_SOCKET": directory + "/notify"])
        let server = try await TestServer.start(program, options)
        #expect(try await notices.next() == "EXTEND_TIMEOUT_USEC=90000000")
        #expect(try await notices.next() == "READY=1")
        await server.stop()
        #expect(try await notices.next() == "STOPPING=1")
    }
}
