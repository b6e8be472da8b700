import Base
import Foundation
import MartletEtcdProto
import MartletProtoJSON
import SwiftProtobuf
import Testing

/// Responses as etcd writes them, to the letter.
@Suite struct PrinterTests {
    private func json(_ message: [UInt8], of rpc: String) throws -> String {
        let type = try #require(catalog.methods[rpc]).response
        var json: [UInt8] = []
        var printer = MessagePrinter(catalog)
        printer.begin(type, message.indices, to: &json)
        #expect(try printer.write(message.span, to: &json))
        return String(decoding: json, as: UTF8.self)
    }

    @Test func aRange() throws {
        let response = Etcdserverpb_RangeResponse.with {
            $0.header = .with {
                $0.clusterID = 14_332_496_830_407_895_363
                $0.revision = 2
            }
            $0.kvs = [
                .with {
                    $0.key = Data("foo".utf8)
                    $0.lease = -1
                }, .init(),
            ]
            $0.more = true
        }
        #expect(
            try json(response.serializedBytes(), of: "/etcdserverpb.KV/Range")
                == #"{"header":{"cluster_id":"14332496830407895363","revision":"2"},"#
                + #""kvs":[{"key":"Zm9v","lease":"-1"},{}],"more":true}"#)
    }

    @Test func piecesGiveTheSameText() throws {
        let rows = (0..<3).map { place in Mvccpb_KeyValue.with { $0.key = Data("key \(place)".utf8) } }
        let list = Etcdserverpb_ResponseOp.with { ($0.responseRange.kvs, $0.responseRange.count) = (rows, 3) }
        let txn = Etcdserverpb_TxnResponse.with { $0.responses = [list, .with { $0.responseTxn.responses = [list] }] }
        let message: [UInt8] = try txn.serializedBytes()
        let rpc = "/etcdserverpb.KV/Txn"
        var (printer, text, start) = (MessagePrinter(catalog), [UInt8](), 0)
        printer.begin(try #require(catalog.methods[rpc]).response, message.indices, to: &text)
        for end in message.ranges(of: Array("key ".utf8)).map({ $0.upperBound + 1 }) + [message.count] {
            let piece = Array(message[start..<end])
            let isComplete = try printer.write(piece.span, to: &text)
            let hasLeft = printer.leavePiece(of: piece.count)
            #expect(isComplete == (end == message.count) && hasLeft != isComplete)
            start = end
        }
        #expect(try String(decoding: text, as: UTF8.self) == json(message, of: rpc))
    }

    @Test func nothing() throws { #expect(try json([], of: "/etcdserverpb.KV/Range") == "{}") }

    @Test func otherKinds() throws {
        let hash = Etcdserverpb_HashResponse.with { $0.hash = .max }
        #expect(try json(hash.serializedBytes(), of: "/etcdserverpb.Maintenance/Hash") == #"{"hash":4294967295}"#)
        let alarm = Etcdserverpb_AlarmResponse.with {
            $0.alarms = [.with { $0.alarm = .nospace }, .with { $0.alarm = .UNRECOGNIZED(-7) }]
        }
        #expect(
            try json(alarm.serializedBytes(), of: "/etcdserverpb.Maintenance/Alarm")
                == #"{"alarms":[{"alarm":"NOSPACE"},{"alarm":-7}]}"#)
        let status = Etcdserverpb_StatusResponse.with { $0.errors = ["a \"b\"", "", "\u{7}ü"] }
        #expect(
            try json(status.serializedBytes(), of: "/etcdserverpb.Maintenance/Status")
                == #"{"errors":["a \"b\"","","\u0007ü"]}"#)
    }

    /// What a server of another version may add is left out.
    @Test func unknownFieldsAreLeftOut() throws {
        var message: [UInt8] = []
        Wire.appendVarintField(4, 7, to: &message)
        Wire.appendBytesField(99, [1, 2], to: &message)
        #expect(try json(message, of: "/etcdserverpb.KV/Range") == #"{"count":"7"}"#)
    }

    /// Watches have their events in front of the header.
    @Test func fieldsComeInAnyOrder() throws {
        #expect(
            try json([0x20, 7, 0x12, 0, 0x12, 0, 0x0A, 0], of: "/etcdserverpb.KV/Range")
                == #"{"count":"7","kvs":[{},{}],"header":{}}"#)
    }

    @Test func whatIsNoMessageIsRefused() {
        // Cut off, of another type, given twice, a list in two places.
        for message in [
            [0x08], [0x0A, 5, 1], [0x08, 1], [0x20, 1, 0x20, 1], [0x12, 0, 0x20, 1, 0x12, 0],
        ] as [[UInt8]] {
            #expect(throws: WireError.self, "\(message)") { try json(message, of: "/etcdserverpb.KV/Range") }
        }
    }
}
