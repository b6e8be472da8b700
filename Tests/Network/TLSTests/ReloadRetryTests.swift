import Foundation
import MartletPlatformLinux
import MartletTLS
import NIOPosix
import Platform
import Synchronization
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct ReloadRetryTests {
    @Test func aReloadThatFailedIsTriedAgain() async throws {
        try await TLSFiles.with("retries of reloads") { files in
            let pair = try await files.authority.issue("own", commonName: "first")
            let next = try await files.authority.issue("next", commonName: "second")
            let server = try await echoServer(files.settings())
            let disk = RefusingDisk()
            let client = try ClientTLS(files.settings(pair), disk: disk, logger: .silent)
            try LinuxDisk().rename(next.certificate, to: pair.certificate)
            try LinuxDisk().rename(next.key, to: pair.key)
            disk.refuses.store(true, ordering: .relaxed)
            #expect(try await talk(to: server.port, client) == "hello")
            #expect(server.commonNames == ["first"])
            #expect(client.reload().first?.error?.contains(pair.certificate) == true)
            disk.refuses.store(false, ordering: .relaxed)
            let isReloaded = try await becomesTrue {
                _ = try await talk(to: server.port, client)
                return server.commonNames.last == "second"
            }
            #expect(isReloaded)
            #expect(client.reload().filter { $0.error == nil && $0.failures > 0 }.map(\.kind) == [.certificate])
            await server.close()
        }
    }
}

extension ReloadRetryTests {
    @Test func aListIsNotReadOnAnEventLoop() async throws {
        try await TLSFiles.with("reloads beside the event loops") { files in
            let list = try await files.authority.revoke([], file: "list")
            let disk = RefusingDisk()
            let tls = try ServerTLS(
                files.settings { $0.revocationListFile = list }, offering: [], disk: disk,
                logger: .silent)
            let server = try await EchoServer(tls)
            _ = try await files.authority.revoke([], file: "list")
            #expect(try await talk(to: server.port, client(files.settings())) == "hello")
            #expect(disk.opensOnEventLoops.load(ordering: .relaxed) == 0)
            await server.close()
        }
    }
}

/// Opens no file for a while, although none has changed: as when the process is out of descriptors.
private final class RefusingDisk: Disk {
    let refuses = Atomic(false)
    let opensOnEventLoops = Atomic(0)
    private let disk = LinuxDisk()

    func open(_ path: String, _ mode: OpenMode) throws(DiskError) -> any DiskFile {
        if MultiThreadedEventLoopGroup.currentEventLoop != nil { opensOnEventLoops.add(1, ordering: .relaxed) }
        return try disk.open(refuses.load(ordering: .relaxed) ? path + ".missing" : path, mode)
    }

    func stamp(_ path: String) throws(DiskError) -> FileStamp { try disk.stamp(path) }
    func list(_ directory: String) throws(DiskError) -> [String] { try disk.list(directory) }
    func exists(_ path: String) throws(DiskError) -> Bool { try disk.exists(path) }
    func createDirectory(_ path: String) throws(DiskError) { try disk.createDirectory(path) }
    func rename(_ source: String, to target: String) throws(DiskError) { try disk.rename(source, to: target) }
    func remove(_ path: String) throws(DiskError) { try disk.remove(path) }
    func syncDirectory(_ path: String) throws(DiskError) { try disk.syncDirectory(path) }
}
