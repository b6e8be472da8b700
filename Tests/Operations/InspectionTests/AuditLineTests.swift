import Base
import Foundation
import MartletAuth
import MartletClientAPI
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import Synchronization
import Testing

@Suite struct AuditLineTests {
    private func lines(
        _ method: MartletClientAPI.Method, _ request: [UInt8], _ response: [UInt8] = [], error: EtcdError? = nil
    ) throws -> [JSON] {
        let written = Mutex<[[UInt8]]>([])
        AuditRecorder { line in written.withLock { $0.append(line) } }.record(
            method, of: CallOrigin(user: .name("ann")), request: request, response: response.indices, in: response,
            error: error, at: .now())
        return try written.withLock { $0 }.map { line in
            #expect(line.last == 10 && !line.dropLast().contains { $0 < 0x20 || $0 == 0x7F })
            #expect(String(validating: line, as: UTF8.self) != nil)
            return try JSON.parse(line)
        }
    }

    private func put(_ key: Data) -> Etcdserverpb_RequestOp {
        .with { ($0.requestPut.key, $0.requestPut.value) = (key, Data("secret".utf8)) }
    }

    private func put(_ key: String) -> Etcdserverpb_RequestOp { put(Data(key.utf8)) }

    private func keys(_ line: JSON?) -> [String] { line?["keys"]?.array?.compactMap { $0["key"]?.string } ?? [] }

    @Test func aTransactionHasTheChangesOfItsBranch() throws {
        let request: [UInt8] = try Etcdserverpb_TxnRequest.with {
            $0.compare = [.with { ($0.key, $0.value) = (Data([1]), Data("secret".utf8)) }]
            $0.success = [
                put("a"), .with { $0.requestTxn = .with { ($0.success, $0.failure) = ([put("b")], [put("c")]) } },
            ]
            $0.failure = [.with { $0.requestRange.key = Data("read".utf8) }]
        }.serializedBytes()
        let taken: [UInt8] = try Etcdserverpb_TxnResponse.with {
            ($0.succeeded, $0.header.revision) = (true, 9)
            ($0.header.clusterID, $0.header.memberID) = (.max, 0x18)
            $0.responses = [.with { $0.responsePut = .init() }, .with { $0.responseTxn.succeeded = false }]
        }.serializedBytes()
        let line = try #require(try lines(.txn, request, taken).first)
        #expect(keys(line) == ["a", "c"] && line["revision"]?.unsigned == 9 && !line.text.contains("secret"))
        #expect(try lines(.txn, request, []).isEmpty)
        #expect(keys(try lines(.txn, request, error: .timeout).first) == ["a", "b", "c"])
        #expect(keys(try lines(.txn, request, error: .permissionDenied).first) == ["a", "b", "c", "read"])
    }

    @Test(arguments: 1...10 as ClosedRange<UInt64>) func everyKeyCanBeReadBack(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let pieces = ["\\", "\"", "x", "41", "é", "\n", "\u{202E}", "\u{9B}", "😀", " "].map { Array($0.utf8) }
        for _ in 0..<50 {
            let key = (0...random.next(below: 8)).flatMap { _ in
                random.chance(1, in: 4) ? [UInt8(random.next(below: 256))] : pieces[random.next(below: pieces.count)]
            }
            let text = try #require(keys(try lines(.put, put(Data(key)).requestPut.serializedBytes()).first).first)
            #expect(!text.unicodeScalars.contains { [.control, .format].contains($0.properties.generalCategory) })
            var (rest, read) = (Array(text.utf8)[...], [UInt8]())
            while let byte = rest.popFirst() {
                guard byte == 0x5C, rest.popFirst() == 0x78 else {
                    read.append(byte)
                    continue
                }
                read += try #require(Hexadecimal.bytes(rest.prefix(2)))
                rest = rest.dropFirst(2)
            }
            #expect(read == key)
        }
    }

    @Test func linesOfOneMomentHaveTheirOwnCallers() throws {
        let written = Mutex<[[UInt8]]>([])
        let recorder = AuditRecorder { line in written.withLock { $0.append(line) } }
        var random = SeededGenerator(seed: 1)
        let callers = (0..<100).map { _ in (["", "ann", "bob"][random.next(below: 3)], 1 + random.next(below: 2)) }
        for (user, port) in callers {
            let address = ClientAddress(try SocketAddress(ipAddress: "10.0.0.200", port: port))
            recorder.record(
                .defragment, of: CallOrigin(address: address, user: .name(user)), request: [], error: nil,
                at: .uptimeNanoseconds(1 << 40))
        }
        let read = try written.withLock { $0 }.map { try JSON.parse($0) }
        #expect(read.map { $0["user"]?.string } == callers.map(\.0))
        #expect(read.map { $0["address"]?.string } == callers.map { "10.0.0.200:\($0.1)" })
    }

    @Test func anyBytesGiveValidLinesForEveryMethod() throws {
        var random = SeededGenerator(seed: 1)
        let valid: [UInt8] = try Etcdserverpb_TxnRequest.with { $0.success = [put("a"), put("b")] }.serializedBytes()
        for method in MartletClientAPI.Method.allCases {
            for _ in 0..<30 {
                let bytes = valid.map { random.chance(1, in: 6) ? UInt8(random.next(below: 256)) : $0 }
                _ = try lines(method, bytes, bytes)
                #expect(try lines(method, bytes, error: .permissionDenied).first?["method"]?.string == method.name)
            }
        }
    }

    @Test func aLineHasRoomForTheLargestUsualTransactionAndNoMore() throws {
        func line(keyBytes: Int, of byte: UInt8) throws -> JSON {
            let request = Etcdserverpb_TxnRequest.with {
                $0.success = Array(repeating: put(Data(repeating: byte, count: keyBytes)), count: 128)
            }
            return try #require(try lines(.txn, request.serializedBytes(), error: .timeout).first)
        }
        let (usual, flood) = (try line(keyBytes: 400, of: 0x61), try line(keyBytes: 10_000, of: 0))
        #expect(keys(usual).count == 128 && usual["cut"] == nil && usual["omitted_keys"] == nil)
        #expect(flood["cut"] == .bool(true) && flood.text.utf8.count < AuditRecorder.longLine + 6000)
        #expect(flood["omitted_keys"]?.unsigned == UInt64(128 - keys(flood).count))
    }
}
