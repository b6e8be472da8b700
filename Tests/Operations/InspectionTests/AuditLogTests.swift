import Base
import Foundation
import Logging
import Synchronization
import TestSupport
import Testing
import martlet

@Suite(.needsOwnProcess) struct AuditLogTests {
    private let silent = Logger(label: "") { _ in SwiftLogNoOpLogHandler() }

    private func line(_ number: Int) -> [UInt8] { Array("{\"n\":\(1000 + number)}\n".utf8) }

    /// Each line by its number, a count of dropped ones as its negative, and 0 for a torn one.
    private func read(_ bytes: [UInt8]) -> [Int] {
        bytes.split(separator: 10).map { line in
            guard let json = try? JSON.parse(line) else { return 0 }
            return json["n"]?.unsigned.map { Int($0) - 1000 } ?? -Int(json["dropped"]?.unsigned ?? 0)
        }
    }

    @Test func aDiskThatHangsDelaysNobodyAndItsLossesAreCounted() throws {
        let (entered, release) = (DispatchSemaphore(value: 0), DispatchSemaphore(value: 0))
        let file = Mutex<[UInt8]>([])
        let log = try AuditLog(limit: 3 * line(0).count, logger: silent) { bytes in
            if file.withLock({ $0.isEmpty }) {
                entered.signal()
                release.wait()
            }
            file.withLock { $0 += bytes }
            return bytes.count
        }
        log.append(line(1))
        entered.wait()
        for number in 2...100 { log.append(line(number)) }
        release.signal()
        log.close(within: Int(patience.components.seconds))
        #expect(read(file.withLock { $0 }) == [1, 2, 3, 4, -96])
    }

    @Test func aFullDiskTearsOneLineAndCountsIt() throws {
        let file = Mutex<(bytes: [UInt8], room: Int)>(([], 15))
        let refused = DispatchSemaphore(value: 0)
        let log = try AuditLog(logger: silent) { bytes in
            file.withLock { file in
                let count = min(bytes.count, file.room - file.bytes.count)
                file.bytes += bytes[..<count]
                if count < bytes.count { refused.signal() }
                return count
            }
        }
        log.append(line(1) + line(2) + line(3))
        refused.wait()
        file.withLock { $0.room = .max }
        log.append(line(4))
        log.close(within: Int(patience.components.seconds))
        #expect(read(file.withLock { $0.bytes }) == [1, 0, -2, 4])
    }

    @Test func rotatesIntoPrivateFiles() async throws {
        let directory = try PackageFiles.temporaryDirectory("audit")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var rotation = LogRotation()
        rotation.fileBytes = line(0).count
        let log = try AuditLog(path: directory + "/audit.log", rotation: rotation, logger: silent)
        func contents() throws -> [[Int]] {
            try FileManager.default.contentsOfDirectory(atPath: directory).sorted().map {
                read(Array(FileManager.default.contents(atPath: "\(directory)/\($0)") ?? Data()))
            }
        }
        log.append(line(1))
        let isWritten = try await becomesTrue { try contents() == [[1]] }
        try #require(isWritten)
        log.append(line(2))
        log.close(within: Int(patience.components.seconds))
        #expect(try contents() == [[1], [2]])
        for name in try FileManager.default.contentsOfDirectory(atPath: directory) {
            let attributes = try FileManager.default.attributesOfItem(atPath: "\(directory)/\(name)")
            #expect((attributes[.posixPermissions] as? NSNumber)?.intValue == 0o600)
        }
    }
}
