import Checkers
import Testing

/// The checkers of transfers, lists, locks and permissions: each accepts a right history and sees what is wrong in
/// another.
@Suite struct InvariantTests {
    private func rule(_ body: () throws -> Void) -> String? {
        do { try body() } catch { return (error as? Violation)?.rule ?? "\(error)" }
        return nil
    }

    @Test func transfers() throws {
        let checker = TransferChecker(accounts: 3, sum: 300)
        try checker.check([100, 120, 80])
        try checker.check([], mayPrecede: true)
        for wrong in [[100, 120, 100], [100, 200], [], [100, nil, 200]] as [[Int?]] {
            #expect(rule { try checker.check(wrong) } == "transfers keep the sum", "\(wrong)")
        }
    }

    @Test func appends() throws {
        var checker = AppendChecker()
        try checker.read([1, 2], of: 0, checker.expectation(of: 0))
        checker.acknowledged(3, in: 0)
        // A read that began before, and one that may be old, need not have it.
        try checker.read([1], of: 0, nil)
        try checker.read([1, 2, 3, 4], of: 0, checker.expectation(of: 0))
        try checker.read([9], of: 1, checker.expectation(of: 1))
        #expect(rule { try checker.read([1, 2, 4], of: 0, nil) } == "lists only grow")
        #expect(rule { try checker.read([1, 2, 3, 4, 2], of: 0, nil) } == "an append happens once")
        var other = AppendChecker()
        other.acknowledged(3, in: 0)
        #expect(rule { try other.read([1, 2], of: 0, other.expectation(of: 0)) } == "acknowledged appends stay")
    }

    @Test func locks() throws {
        var checker = LockChecker()
        try checker.took(0, by: 1, until: 100, at: 10)
        try checker.took(1, by: 2, until: 100, at: 10)
        var isRenewed = checker.renewed(0, by: 1, until: 150)
        #expect(isRenewed)
        #expect(rule { try checker.took(0, by: 2, until: 300, at: 149) } == "a lock has one holder")
        try checker.took(0, by: 2, until: 300, at: 150)
        isRenewed = checker.renewed(0, by: 1, until: 400)
        #expect(!isRenewed, "the lock was lost meanwhile")
        checker.released(0, by: 1)
        #expect(rule { try checker.took(0, by: 3, until: 400, at: 200) } == "a lock has one holder")
        checker.released(0, by: 2)
        try checker.took(0, by: 3, until: 400, at: 200)
    }

    @Test func answerAfterTheLeaseGivesNoLock() throws {
        var checker = LockChecker()
        try checker.took(0, by: 1, until: 300, at: 110)
        try checker.took(0, by: 2, until: 120, at: 120)
        #expect(checker.holds(0, 1, at: 120) && !checker.holds(0, 2, at: 120))
        #expect(rule { try checker.took(0, by: 2, until: 121, at: 120) } == "a lock has one holder")
    }

    @Test func permissions() throws {
        var checker = PermissionChecker()
        let unknown = checker.expectation
        checker.willChange()
        checker.changed(isGranted: true)
        let granted = checker.expectation
        try checker.check(unknown, isAccepted: false)
        try checker.check(granted, isAccepted: true)
        #expect(rule { try checker.check(granted, isAccepted: false) } == "a granted permission holds")
        checker.willChange()
        try checker.check(granted, isAccepted: false)
        checker.changed(isGranted: false)
        #expect(rule { try checker.check(checker.expectation, isAccepted: true) } == "a revoked permission is gone")
        try checker.check(checker.expectation, isAccepted: false)
    }

    @Test func historyFiles() throws {
        var operations = [
            KeyOperation(client: 1, key: 0, action: .put(7), call: 1),
            KeyOperation(client: 2, key: 0, action: .get, call: 3),
            KeyOperation(client: 1, key: 0, action: .compareAndSwap(expected: 7, new: 8), call: 5),
            KeyOperation(client: 2, key: 1, action: .compareAndSwap(expected: nil, new: 9), call: 6),
            KeyOperation(client: 3, key: 0, action: .delete, call: 8),
        ]
        operations[0].completion = .init(time: 2, answer: .put, revision: 2)
        operations[1].completion = .init(time: 4, answer: .read(SeenValue(7, modRevision: 2)), revision: 2)
        operations[2].completion = .init(time: 7, answer: .swapped, revision: 3)
        operations[4].completion = .init(time: 9, answer: .deleted(SeenValue(8, modRevision: 3)), revision: 4)
        let text = try HistoryFile.write(operations)
        #expect(try HistoryFile.read(text) == operations)
        let malformed = [
            "{}", #"{"client":1,"key":0,"action":"put","call":1}"#, #"{"client":1,"key":0,"action":"x","call":1}"#,
        ]
        for line in malformed {
            #expect(throws: HistoryFile.Malformed.self, "\(line)") { try HistoryFile.read("\n" + line) }
        }
    }
}
