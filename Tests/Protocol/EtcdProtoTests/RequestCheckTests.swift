import Base
import MartletEtcdProto
import Testing

/// What is refused before raft, with which error, and in which order.
@Suite struct RequestCheckTests {
    typealias Model = TxnModel

    struct Case: Sendable, CustomTestStringConvertible {
        var name: String
        var txn: TxnModel
        var error: EtcdError?
        var testDescription: String { name }

        init(_ name: String, _ txn: TxnModel, _ error: EtcdError?) {
            self.name = name
            self.txn = txn
            self.error = error
        }
    }

    private func outcome(_ bytes: [UInt8], limit: Int = 128) -> Result<TxnCommand, EtcdError> {
        var check = TxnCheck(operationLimit: limit)
        return Result { () throws(EtcdError) in
            try check.read(bytes.span)
            return check.command
        }
    }

    private func failure(_ bytes: [UInt8], limit: Int = 128) -> EtcdError? {
        if case .failure(let error) = outcome(bytes, limit: limit) { error } else { nil }
    }

    private func error(_ txn: TxnModel, limit: Int = 128) -> EtcdError? {
        failure(txn.encoded, limit: limit)
    }

    @Test(arguments: [
        Case("two puts of one key", Model(success: [.put("a"), .put("a")]), .duplicateKey),
        Case("the same in the else branch", Model(failure: [.put("a"), .put("a")]), .duplicateKey),
        Case("one put in each branch", Model(success: [.put("a")], failure: [.put("a")]), nil),
        Case("put and delete of one key", Model(success: [.put("a"), .delete("a")]), .duplicateKey),
        Case("delete and put of one key", Model(success: [.delete("a"), .put("a")]), .duplicateKey),
        Case("two deletes of one key", Model(success: [.delete("a"), .delete("a")]), nil),
        Case("deletes that overlap", Model(success: [.delete("a", to: "m"), .delete("c", to: "z")]), nil),
        Case("put inside a deleted range", Model(success: [.put("b"), .delete("a", to: "c")]), .duplicateKey),
        Case("put at the end of a range", Model(success: [.put("c"), .delete("a", to: "c")]), nil),
        Case("put at the start of a range", Model(success: [.put("a"), .delete("a", to: "c")]), .duplicateKey),
        Case("delete to the end is not seen", Model(success: [.put("b"), .delete("a", to: "\0")]), nil),
        Case("delete of an inverted range", Model(success: [.put("b"), .delete("c", to: "a")]), nil),
        Case("longer key behind a point", Model(success: [.put("aa"), .delete("a")]), nil),
        Case(
            "then and else of a nested txn may share a key",
            Model(success: [.txn(Model(success: [.put("a")], failure: [.put("a")]))]), nil),
        Case(
            "delete in then, put in else of a nested txn",
            Model(success: [.txn(Model(success: [.delete("a")], failure: [.put("a")]))]), nil),
        Case(
            "two nested txns put one key",
            Model(success: [.txn(Model(success: [.put("a")])), .txn(Model(failure: [.put("a")]))]), .duplicateKey),
        Case(
            "nested delete first, nested put later",
            Model(success: [.txn(Model(success: [.delete("a")])), .txn(Model(success: [.put("a")]))]),
            .duplicateKey),
        Case(
            "nested put first, nested delete later",
            Model(success: [.txn(Model(success: [.put("a")])), .txn(Model(success: [.delete("a")]))]), nil),
        Case(
            "nested put inside an outer delete that comes later",
            Model(success: [.txn(Model(success: [.put("a")])), .delete("a")]), .duplicateKey),
        Case(
            "outer put before a nested delete",
            Model(success: [.put("a"), .txn(Model(success: [.delete("a")]))]), .duplicateKey),
        Case(
            "outer put of a key that a nested else puts",
            Model(success: [.put("a"), .txn(Model(failure: [.put("a")]))]), .duplicateKey),
        Case(
            "branches two levels apart",
            Model(success: [
                .txn(Model(success: [.txn(Model(success: [.delete("a", to: "c")]))], failure: [.put("b")])),
                .txn(Model(success: [.put("d")])),
            ]), nil),
        Case(
            "a delete two levels down meets a later put",
            Model(success: [
                .txn(Model(success: [.txn(Model(failure: [.delete("a", to: "c")]))])),
                .txn(Model(success: [.put("b")])),
            ]), .duplicateKey),
    ])
    func overlaps(_ testCase: Case) {
        #expect(error(testCase.txn) == testCase.error)
        #expect(testCase.txn.changesNoKeyTwice == (testCase.error == nil), "the model itself")
    }

    @Test(arguments: [
        Case("no operation at all", Model(), nil),
        Case("compare without a key", Model(compares: ["a", ""]), .emptyKey),
        Case("operation without a member", Model(success: [.none]), .keyNotFound),
        Case("compare before operation", Model(compares: [""], success: [.none]), .emptyKey),
        Case("range without a key", Model(success: [.range("")]), .emptyKey),
        Case("put without a key", Model(failure: [.put("")]), .emptyKey),
        Case("delete without a key", Model(failure: [.delete("")]), .emptyKey),
        Case("then before else", Model(success: [.none], failure: [.put("")]), .keyNotFound),
        Case("nested before its later sibling", Model(success: [.txn(Model(success: [.put("")])), .none]), .emptyKey),
        Case("value with ignore_value", Model(success: [.put("a", ignoreValue: true)]), .valueProvided),
        Case("lease with ignore_lease", Model(success: [.put("a", lease: 7, ignoreLease: true)]), .leaseProvided),
        Case(
            "both flags", Model(success: [.put("a", value: "", ignoreValue: true, ignoreLease: true)]), nil),
        Case(
            "an operation's fault before an overlap", Model(success: [.put("a"), .put("a")], failure: [.none]),
            .keyNotFound),
    ])
    func operations(_ testCase: Case) {
        #expect(error(testCase.txn) == testCase.error)
    }

    @Test func countsOperations() {
        let three: [Model.Operation] = [.range("a"), .range("b"), .range("c")]
        #expect(error(Model(success: three), limit: 3) == nil)
        #expect(error(Model(success: three), limit: 2) == .tooManyOps)
        #expect(error(Model(failure: three), limit: 2) == .tooManyOps)
        #expect(error(Model(compares: ["a", "b", "c"]), limit: 2) == .tooManyOps)
        // The count comes before everything else.
        #expect(error(Model(compares: ["", "b", "c"], success: [.none]), limit: 2) == .tooManyOps)
        // A nested transaction has what its parent left, each one for itself.
        let nested = Model(success: [.txn(Model(success: [.range("a"), .range("b")]))])
        #expect(error(nested, limit: 3) == nil)
        #expect(error(nested, limit: 2) == .tooManyOps)
        let two = Model(success: nested.success + nested.success)
        #expect(error(two, limit: 4) == nil)
        #expect(error(two, limit: 3) == .tooManyOps)
        // Compares take from the budget of nested ones too.
        #expect(error(Model(compares: ["a", "b"], success: nested.success), limit: 3) == .tooManyOps)
    }

    @Test func tellsReadsFromWrites() throws {
        func read(_ txn: TxnModel) throws -> [Bool] {
            let command = try outcome(txn.encoded).get()
            return [command.isReadOnly, command.isSerializable]
        }
        #expect(try read(Model()) == [true, true])
        #expect(try read(Model(compares: ["a"])) == [true, true])
        #expect(try read(Model(success: [.range("a", serializable: true)])) == [true, true])
        #expect(try read(Model(success: [.range("a", serializable: true)], failure: [.range("a")])) == [true, false])
        #expect(try read(Model(failure: [.put("a")])) == [false, false])
        #expect(try read(Model(failure: [.delete("a")])) == [false, false])
        #expect(try read(Model(success: [.txn(Model())])) == [false, false])
    }

    @Test func refusesMalformedBytes() {
        let put = Model(success: [.put("abc")]).encoded
        for count in 1..<put.count {
            #expect(failure(Array(put[..<count])) == .malformedRequest, "cut after \(count) bytes")
        }
        // A key that is a number.
        #expect(failure([0x12, 0x04, 0x12, 0x02, 0x08, 0x01]) == .malformedRequest)
        // A union that is set twice.
        let twice = Model.Operation.put("a").encoded + Model.Operation.put("b").encoded
        var bytes: [UInt8] = []
        Wire.appendBytesField(2, twice, to: &bytes)
        #expect(failure(bytes) == .malformedRequest)
    }

    /// As deep as the newest etcd can read it from the log, and no deeper.
    @Test func refusesEndlessNesting() {
        #expect(failure(TxnModel.nested(100)) == nil)
        #expect(failure(TxnModel.nested(129)) == nil)
        #expect(failure(TxnModel.nested(130)) == .tooManyOps)
        #expect(failure(TxnModel.nested(TxnCommand.depthLimit), limit: 1 << 20) == nil)
        #expect(failure(TxnModel.nested(TxnCommand.depthLimit + 1), limit: 1 << 20) == .malformedRequest)
        #expect(failure(TxnModel.nested(100_000), limit: 1 << 20) == .malformedRequest)
    }

    /// Random transactions: the fast rule agrees with the plain one.
    @Test(arguments: [UInt64](1...20)) func agreesWithThePlainRule(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var refused = 0
        for _ in 0..<400 {
            let txn = Self.randomTxn(depth: 3, &random)
            let expected: EtcdError? = txn.changesNoKeyTwice ? nil : .duplicateKey
            if expected != nil { refused += 1 }
            #expect(error(txn, limit: 1000) == expected, "seed \(seed): \(txn)")
        }
        #expect(refused > 20 && refused < 380, "seed \(seed): the mix tests both outcomes, \(refused) of 400")
    }

    private static func randomTxn(depth: Int, _ random: inout SeededGenerator) -> TxnModel {
        TxnModel(success: randomList(depth: depth, &random), failure: randomList(depth: depth, &random))
    }

    private static func randomList(depth: Int, _ random: inout SeededGenerator) -> [TxnModel.Operation] {
        func key(_ random: inout SeededGenerator) -> String {
            let letter = String(Unicode.Scalar(UInt8(97 + Int.random(in: 0..<12, using: &random))))
            return Bool.random(using: &random) ? letter : letter + "\0"
        }
        return (0..<Int.random(in: 0...3, using: &random)).map { _ in
            switch Int.random(in: 0..<10, using: &random) {
            case 0...3: return .put(key(&random))
            case 4: return .delete(key(&random))
            case 5: return .delete(key(&random), to: key(&random))
            case 6: return .range("r")
            default:
                return depth == 0 ? .range("r") : .txn(randomTxn(depth: depth - 1, &random))
            }
        }
    }
}

/// The checks of single operations.
@Suite struct OperationCheckTests {
    private func check(range bytes: [UInt8]) throws -> EtcdError? {
        let command = try RangeCommand(bytes)
        do throws(EtcdError) { try command.check() } catch { return error }
        return nil
    }

    private func range(key: String, order: UInt64 = 0, target: UInt64 = 0) -> [UInt8] {
        var bytes: [UInt8] = []
        if !key.isEmpty { Wire.appendBytesField(1, key.utf8, to: &bytes) }
        if order != 0 { Wire.appendVarintField(5, order, to: &bytes) }
        if target != 0 { Wire.appendVarintField(6, target, to: &bytes) }
        return bytes
    }

    @Test func ranges() throws {
        #expect(try check(range: range(key: "a", order: 2, target: 4)) == nil)
        #expect(try check(range: range(key: "", order: 9)) == .emptyKey)
        #expect(try check(range: range(key: "a", order: 3)) == .invalidSortOption)
        #expect(try check(range: range(key: "a", target: 5)) == .invalidSortOption)
        #expect(try check(range: range(key: "a", target: UInt64.max)) == .invalidSortOption)
        #expect(throws: WireError.self) { try check(range: range(key: "a") + [0x38, 0x01, 0xFF]) }
        // Unknown fields pass.
        #expect(try check(range: range(key: "a") + [0xA2, 0x06, 0x01, 0x00]) == nil)
    }

    @Test func lastOccurrenceCounts() throws {
        let bytes = range(key: "abc") + [0x38, 0x01] + range(key: "d") + [0x38, 0x00]
        let command = try RangeCommand(bytes)
        #expect(Array(bytes[command.key]) == Array("d".utf8))
        #expect(!command.isSerializable)
    }
}
