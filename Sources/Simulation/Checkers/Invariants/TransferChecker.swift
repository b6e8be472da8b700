/// Checks what reads of all accounts show while clients transfer money between them: the sum never changes, whatever
/// the revision and the member.
package struct TransferChecker: Sendable {
    private let accounts: Int
    private let sum: Int

    package init(accounts: Int, sum: Int) {
        self.accounts = accounts
        self.sum = sum
    }

    /// - Parameters:
    ///   - balances: of all accounts at one revision; nil for one that is not a number.
    ///   - mayPrecede: whether the state may be from before the accounts were opened; they are opened together.
    package func check(_ balances: [Int?], mayPrecede: Bool = false) throws(Violation) {
        if balances.isEmpty, mayPrecede { return }
        let found = balances.reduce(0) { $0 + ($1 ?? 0) }
        guard balances.count == accounts, !balances.contains(nil), found == sum else {
            throw Violation("transfers keep the sum", "\(found) instead of \(sum): \(balances.map { $0 ?? -1 })")
        }
    }
}
