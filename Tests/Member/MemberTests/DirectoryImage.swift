import ClusterSimulation
import Foundation
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import MartletPlatformLinux
import Platform
import PlatformSim
import Simulation
import SwiftProtobuf
import TestSupport

/// Where a sound data directory comes from.
enum DirectorySource: Codable, Sendable, Hashable, CustomStringConvertible {
    /// Written by this program; ended by an orderly stop, or by a power loss that lost nothing.
    case martlet(stopped: Bool)
    /// The same, its database without the checksums of pages, which etcd does not write.
    case martletUnsealed
    /// One of the golden directories; `member` is the part of a cluster's, or empty.
    case etcd(version: String, archive: String, member: String)

    var description: String {
        switch self {
        case .martlet(let stopped): "martlet, \(stopped ? "stopped" : "killed")"
        case .martletUnsealed: "martlet, without checksums"
        case .etcd(let version, let archive, let member): "etcd \(version), \(archive) \(member)"
        }
    }
}

/// A sound data directory, `data` on a disk in memory, of which any number of damaged copies can be made.
struct DirectoryImage {
    struct File {
        let path: String
        let size: Int
        /// Offsets of the pages that hold something, ascending.
        let pages: [Int]
    }

    static let pageSize = 4096

    let disk: SimDisk
    let files: [File]

    /// - Returns: nil where there are no golden directories; a line says what is skipped then.
    init?(_ source: DirectorySource) throws {
        let disk: SimDisk
        switch source {
        case .martlet(let stopped): disk = try Self.written(stopped: stopped)
        case .martletUnsealed:
            disk = try Self.written(stopped: true)
            try disk.install(Self.unsealed(try disk.contents(of: "data/member/snap/db")), at: "data/member/snap/db")
        case .etcd(let version, let archive, let member):
            guard let fixture = try FixtureArchive("etcd-\(version)/\(archive).tar.gz") else { return nil }
            disk = SimDisk()
            try Self.copy(fixture.path + (member.isEmpty ? "" : "/" + member), to: "data", on: disk)
        }
        self.disk = disk.crash(.keepUnsynced)
        files = try Self.files(below: "data", on: disk)
    }

    /// What a member leaves after a mixed load, with leases.
    private static func written(stopped: Bool) throws -> SimDisk {
        let disk = CrashRun(on: SimDisk(), changes: 90, seed: 11).disk
        let member = try SimulatedMember(on: disk, clock: ManualClock(), configuration: CrashRun.configuration())
        _ = member.run { $0.isReady }
        for id in 1...9 as ClosedRange<Int64> {
            let grant = Etcdserverpb_LeaseGrantRequest.with {
                $0.id = id
                $0.ttl = 1000 + id
            }
            let put = Etcdserverpb_PutRequest.with {
                $0.key = Data("leased/\(id)".utf8)
                $0.lease = id
            }
            for body in [ClientRequest.Body.leaseGrant(try grant.serializedBytes()), .put(try put.serializedBytes())] {
                member.post([ClientRequest(callID: 1, body: body)])
                _ = member.run { $0.responses[1] != nil }
                _ = try member.takeResponse(1)?.get()
            }
        }
        if stopped { try member.stop() }
        return disk
    }

    /// A database without what Martlet adds to the format: docs/formats/bolt.md.
    static func unsealed(_ database: [UInt8]) -> [UInt8] {
        var database = database
        for meta in 0..<2 {
            database.replaceSubrange(meta * pageSize + 80..<meta * pageSize + 120, with: repeatElement(0, count: 40))
        }
        for end in stride(from: 3 * pageSize, through: database.count, by: pageSize)
        where database[end - 16..<end - 8].elementsEqual("martlet1".utf8) {
            database.replaceSubrange(end - 16..<end, with: repeatElement(0, count: 16))
        }
        return database
    }

    /// Copies a directory of the machine, without the zeros that make up most of a log's segment.
    private static func copy(_ source: String, to target: String, on disk: SimDisk) throws {
        let machine = LinuxDisk()
        try disk.createDirectory(target)
        for name in try machine.list(source) {
            var isDirectory: ObjCBool = false
            _ = FileManager.default.fileExists(atPath: "\(source)/\(name)", isDirectory: &isDirectory)
            if isDirectory.boolValue {
                try copy("\(source)/\(name)", to: "\(target)/\(name)", on: disk)
                continue
            }
            let file = try disk.open("\(target)/\(name)", .create)
            let original = try machine.open("\(source)/\(name)", .read)
            try forEachPage(of: original) { offset, page in try file.write(page.span.bytes, at: Int64(offset)) }
            try file.truncate(to: original.size())
        }
    }

    private static func files(below directory: String, on disk: SimDisk) throws -> [File] {
        try disk.list(directory).flatMap { name -> [File] in
            let path = "\(directory)/\(name)"
            guard let file = try? disk.open(path, .read) else { return try files(below: path, on: disk) }
            var pages: [Int] = []
            try forEachPage(of: file) { offset, _ in pages.append(offset) }
            return [File(path: path, size: Int(try file.size()), pages: pages)]
        }
    }

    /// The pages that are not all zeros.
    private static func forEachPage(of file: any DiskFile, _ body: (Int, [UInt8]) throws -> Void) throws {
        let step = 1 << 20
        let zeros = Data(count: step)
        let size = Int(try file.size())
        for start in stride(from: 0, to: size, by: step) {
            let bytes = Data(try file.read(at: Int64(start), count: step))
            if bytes == zeros.prefix(bytes.count) { continue }
            for offset in stride(from: 0, to: bytes.count, by: pageSize) {
                let page = bytes[offset..<min(offset + pageSize, bytes.count)]
                if page != zeros.prefix(page.count) { try body(start + offset, Array(page)) }
            }
        }
    }
}
