import Base
import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// What goes into the log for the odd but readable forms of a request: the bytes that etcd's encoder writes.
@Suite struct CanonicalRequestTests {
    enum Kind: Sendable, CaseIterable {
        case put
        case deleteRange
        case txn
        case compaction
        case alarm

        func form(_ bytes: [UInt8]) throws(WireError) -> WireForm {
            switch self {
            case .put: try PutCommand(bytes).form
            case .deleteRange: try DeleteRangeCommand(bytes).form
            case .txn: try TxnCommand(bytes).form
            case .compaction: try CompactionCommand(bytes).form
            case .alarm: try AlarmCommand(bytes).form
            }
        }

        func canonical(_ bytes: [UInt8]) throws -> [UInt8] {
            let form = try form(bytes)
            return switch self {
            case .put: try CanonicalRequest.put(bytes, form)
            case .deleteRange: try CanonicalRequest.deleteRange(bytes, form)
            case .txn: try CanonicalRequest.txn(bytes, form)
            case .compaction: try CanonicalRequest.compaction(bytes, form)
            case .alarm: try CanonicalRequest.alarm(bytes, form)
            }
        }

        /// What the generated decoder and encoder make of it.
        func encodedAgain(_ bytes: [UInt8]) throws -> [UInt8] {
            switch self {
            case .put: try Etcdserverpb_PutRequest(serializedBytes: bytes).serializedBytes()
            case .deleteRange: try Etcdserverpb_DeleteRangeRequest(serializedBytes: bytes).serializedBytes()
            case .txn: try Etcdserverpb_TxnRequest(serializedBytes: bytes).serializedBytes()
            case .compaction: try Etcdserverpb_CompactionRequest(serializedBytes: bytes).serializedBytes()
            case .alarm: try Etcdserverpb_AlarmRequest(serializedBytes: bytes).serializedBytes()
            }
        }
    }

    struct Case: Sendable, CustomTestStringConvertible {
        var name: String
        var kind: Kind
        var sent: String
        /// Nil when versions of etcd do not agree about the message, and it is refused.
        var logged: String?
        var testDescription: String { name }

        init(_ name: String, _ kind: Kind, _ sent: String, _ logged: String?) {
            self.name = name
            self.kind = kind
            self.sent = sent
            self.logged = logged
        }
    }

    @Test(arguments: [
        Case("nothing to do", .deleteRange, "0a0161 120162 1801", "0a0161 120162 1801"),
        Case("range_end there but empty", .deleteRange, "0a0161 1200", "0a0161"),
        Case("default value written", .deleteRange, "0a0161 1800", "0a0161"),
        Case("true as 2", .deleteRange, "0a0161 1802", "0a0161 1801"),
        Case("true as 2^32", .deleteRange, "0a0161 188080808010", "0a0161 1801"),
        Case("fields out of order", .put, "12017a 0a0161", "0a0161 12017a"),
        Case("key twice, the last one counts", .put, "0a0161 12017a 0a0162", "0a0162 12017a"),
        Case("key emptied again", .put, "0a0161 0a00", ""),
        Case("varint longer than needed", .put, "0a0161 188700", "0a0161 1807"),
        Case("length longer than needed", .put, "0a810061", "0a0161"),
        Case("tag longer than needed", .put, "8a000161", "0a0161"),
        Case("negative lease", .put, "0a0161 18ffffffffffffffffff01", "0a0161 18ffffffffffffffffff01"),
        Case("unknown field behind", .put, "0a0161 3a00 3800", "0a0161 3a00 3800"),
        Case("unknown field in front", .put, "3a00 0a0161", "0a0161 3a00"),
        Case("unknown group", .put, "3b 0801 3c 0a0161", "0a0161 3b 0801 3c"),
        Case("unknown group behind", .put, "0a0161 3b 0801 3c", "0a0161 3b 0801 3c"),
        Case("largest field number", .put, "0a0161 f8ffffff0f01", "0a0161 f8ffffff0f01"),
        Case("field number 2^29", .put, "0a0161 808080801001", nil),
        Case("field number 2^32 + 1, which gogo takes for 1", .put, "8a80808080010161", nil),
        Case("varint of more than 64 bits", .put, "0a0161 18ffffffffffffffffff7f", nil),
        Case("key as a number", .put, "0801", nil),
        Case("group with another end", .put, "0a0161 3b 0801 44", nil),
        Case("key as a group", .put, "0b 0c", nil),

        Case("physical as 3, revision last", .compaction, "1003 0805", "0805 1001"),
        Case("alarm action 2^32 + 1", .alarm, "088180808010 1001 1801", "0801 1001 1801"),
        Case("alarm action 2^32", .alarm, "088080808010", ""),
        Case("alarm of a negative number", .alarm, "18ffffffff0f", "18ffffffffffffffffff01"),

        Case(
            "compare: result 2^32 + 1, target 2^32, range_end empty", .txn,
            "0a12 088180808010 108080808010 1a0161 820400", "0a05 0801 1a0161"),
        Case("compare: operand of 0 stays", .txn, "0a05 1a0161 2000", "0a05 1a0161 2000"),
        Case("compare: empty value stays", .txn, "0a05 1a0161 3a00", "0a05 1a0161 3a00"),
        Case("compare: the last operand counts", .txn, "0a07 1a0161 2801 2002", "0a05 1a0161 2002"),
        Case("compare: the last operand counts, ascending", .txn, "0a07 1a0161 2001 2802", "0a05 1a0161 2802"),
        Case("compare: operand of another type", .txn, "0a05 1a0161 2200", nil),
        Case("else before then", .txn, "1a051a030a0162 12051a030a0161", "12051a030a0161 1a051a030a0162"),
        Case("delete inside, range_end empty", .txn, "12071a050a01611200", "12051a030a0161"),
        Case(
            "delete two levels inside, range_end empty", .txn, "120b 2209 1207 1a05 0a0161 1200",
            "1209 2207 1205 1a03 0a0161"),
        Case("operation without a member", .txn, "1200", "1200"),
        Case("operation with an empty member", .txn, "12020a00", "12020a00"),
        Case("a union set twice", .txn, "120a 1203 0a0161 1203 0a0162", nil),
        Case("union members of two kinds", .txn, "120a 1203 0a0161 1a03 0a0162", nil),
        Case("unknown field in an operation", .txn, "1207 2800 1203 0a0161", "1207 1203 0a0161 2800"),
    ])
    func odd(_ testCase: Case) throws {
        let sent = Hex.bytes(testCase.sent)
        let form = try testCase.kind.form(sent)
        guard let logged = testCase.logged else {
            #expect(form == .disputed)
            #expect(throws: EtcdError.malformedRequest) { try testCase.kind.canonical(sent) }
            return
        }
        let expected = Hex.bytes(logged)
        #expect(try Hex.text(testCase.kind.canonical(sent)) == Hex.text(expected))
        #expect(form == (sent == expected ? .canonical : .equivalent))
        #expect(try testCase.kind.form(expected) == .canonical, "what is logged is canonical")
    }

    @Test(arguments: Kind.allCases, ["08", "0a05 61", "0c", "0e", "00 01", "08 8080808080808080808001", "3b 0801"])
    func refused(kind: Kind, hex: String) {
        #expect(throws: WireError.self) { try kind.form(Hex.bytes(hex)) }
    }

    /// 128 transactions inside each other, the most that etcd takes by default, are encoded again if need be; deeper
    /// ones are refused, not trapped over.
    @Test func deepRequestsAreEncodedAgain() throws {
        let canonical = TxnModel.nested(129)
        #expect(try Kind.txn.canonical(canonical) == canonical)
        // An unknown field in front has to go to the end.
        #expect(try Kind.txn.canonical([0x20, 0x01] + canonical) == canonical + [0x20, 0x01])
        #expect(throws: EtcdError.malformedRequest) {
            try Kind.txn.canonical([0x20, 0x01] + TxnModel.nested(TxnCommand.depthLimit))
        }
    }
}

/// The decoders against the generated messages.
@Suite struct RequestAgreementTests {
    typealias Kind = CanonicalRequestTests.Kind

    /// What an encoder writes is canonical, and the decoders find in it what was put in.
    @Test(arguments: UInt64(1)...8) func wellFormed(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        for _ in 0..<300 {
            let txn = RandomMessages.txn(&random, depth: 3)
            let bytes: [UInt8] = try txn.serializedBytes()
            let command = try TxnCommand(bytes)
            #expect(command.form == .canonical, "seed \(seed)")
            #expect(RequestAgreement.message(command, 0, in: bytes) == txn, "seed \(seed)")
        }
    }

    /// If bytes are canonical, decoding and encoding them again changes nothing. Mutated messages: whatever the decoder
    /// says, it does not trap.
    @Test(arguments: Kind.allCases, UInt64(1)...4) func mutated(kind: Kind, seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var seen: [WireForm: Int] = [:]
        for _ in 0..<3000 {
            var bytes = try RequestAgreement.request(kind, &random)
            for _ in 0..<random.next(below: 4) { RequestAgreement.mutate(&bytes, &random) }
            guard let form = try? kind.form(bytes) else { continue }
            seen[form, default: 0] += 1
            guard form < .disputed else { continue }
            let again = try kind.encodedAgain(bytes)
            #expect(again == bytes || form == .equivalent, "seed \(seed): \(Hex.text(bytes))")
            #expect(try kind.canonical(bytes) == again, "seed \(seed): \(Hex.text(bytes))")
        }
        #expect(seen.count == 3, "seed \(seed): all forms occur: \(seen)")
    }

    /// Short random bytes reach the branches that mutations of whole messages miss.
    @Test(arguments: Kind.allCases) func randomBytes(kind: Kind) throws {
        var random = SeededGenerator(seed: 7)
        var accepted = 0
        for _ in 0..<20_000 {
            let bytes = (0..<random.next(below: 14)).map { _ in
                random.chance(1, in: 2) ? UInt8(random.next(below: 32)) : UInt8(random.next(below: 256))
            }
            guard let form = try? kind.form(bytes), form < .disputed else { continue }
            accepted += 1
            let again = try kind.encodedAgain(bytes)
            #expect(again == bytes || form == .equivalent, "\(Hex.text(bytes))")
        }
        #expect(accepted > 200)
    }
}

enum RequestAgreement {
    static func request(_ kind: CanonicalRequestTests.Kind, _ random: inout SeededGenerator) throws -> [UInt8] {
        switch kind {
        case .put: try RandomMessages.put(&random).serializedBytes()
        case .deleteRange: try RandomMessages.deleteRange(&random).serializedBytes()
        case .txn: try RandomMessages.txn(&random, depth: 2).serializedBytes()
        case .compaction:
            try Etcdserverpb_CompactionRequest.with {
                $0.revision = Int64(random.next(below: 1000))
                $0.physical = random.chance(1, in: 2)
            }.serializedBytes()
        case .alarm:
            try Etcdserverpb_AlarmRequest.with {
                $0.action = .activate
                $0.memberID = random.next()
                $0.alarm = .nospace
            }.serializedBytes()
        }
    }

    static func mutate(_ bytes: inout [UInt8], _ random: inout SeededGenerator) {
        switch random.next(below: 5) {
        case 0: bytes += [UInt8(random.next(below: 16) << 3), UInt8(random.next(below: 3))]
        case 1: bytes = [UInt8(random.next(below: 16) << 3), UInt8(random.next(below: 3))] + bytes
        case 2: bytes += [UInt8(random.next(below: 16) << 3 | 2), 0]
        case 3: if !bytes.isEmpty { bytes[random.next(below: bytes.count)] = UInt8(random.next(below: 256)) }
        default: if !bytes.isEmpty { bytes.remove(at: random.next(below: bytes.count)) }
        }
    }

    /// The message that a decoded transaction stands for.
    static func message(_ command: TxnCommand, _ index: Int, in bytes: [UInt8]) -> Etcdserverpb_TxnRequest {
        let txn = command.txns[index]
        return .with {
            $0.compare = command.compares[txn.compares].map { message($0, in: bytes) }
            $0.success = command.operations[txn.success].map { message($0, command, in: bytes) }
            $0.failure = command.operations[txn.failure].map { message($0, command, in: bytes) }
        }
    }

    private static func message(_ compare: CompareCommand, in bytes: [UInt8]) -> Etcdserverpb_Compare {
        .with {
            $0.key = Data(bytes[compare.key])
            $0.rangeEnd = Data(bytes[compare.rangeEnd])
            switch compare.operand {
            case .none: break
            case .version(let value): $0.version = value
            case .createRevision(let value): $0.createRevision = value
            case .modRevision(let value): $0.modRevision = value
            case .value(let value): $0.value = Data(bytes[value])
            case .lease(let value): $0.lease = value
            }
        }
    }

    private static func message(
        _ operation: TxnCommand.Operation, _ command: TxnCommand, in bytes: [UInt8]
    ) -> Etcdserverpb_RequestOp {
        .with {
            switch operation {
            case .empty: break
            case .txn(let index): $0.requestTxn = message(command, index, in: bytes)
            case .put(let put):
                $0.requestPut = .with {
                    $0.key = Data(bytes[put.key])
                    $0.value = Data(bytes[put.value])
                    $0.lease = put.lease
                    $0.prevKv = put.returnsPrevious
                    $0.ignoreValue = put.ignoresValue
                    $0.ignoreLease = put.ignoresLease
                }
            case .deleteRange(let delete):
                $0.requestDeleteRange = .with {
                    $0.key = Data(bytes[delete.key])
                    $0.rangeEnd = Data(bytes[delete.rangeEnd])
                    $0.prevKv = delete.returnsPrevious
                }
            case .range(let range):
                $0.requestRange = .with {
                    $0.key = Data(bytes[range.key])
                    $0.limit = range.limit
                    $0.serializable = range.isSerializable
                    $0.sortTarget = sortTarget(range.sortTarget)
                }
            }
        }
    }

    private static func sortTarget(
        _ target: RangeCommand.SortTarget
    ) -> Etcdserverpb_RangeRequest.SortTarget {
        switch target {
        case .key: .key
        case .version: .version
        case .createRevision: .create
        case .modRevision: .mod
        case .value: .value
        case .unknown: .UNRECOGNIZED(-1)
        }
    }
}
