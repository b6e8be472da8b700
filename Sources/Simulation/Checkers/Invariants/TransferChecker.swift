/// Checks reads of all bank accounts while clients transfer money between them: the sum of the balances must be the
/// same at every revision and on every member.
package struct TransferChecker: Sendable {
    private let accounts: Int
    private let sum: Int

    package init(accounts: Int, sum: Int) {
        self.accounts = accounts
        self.sum = sum
    }

    /// Checks one read of all accounts.
    /// - Parameters:
    ///   - balances: the balances of all accounts at one revision, with nil for a value that is not a number.
    ///   - mayPrecede: whether the read may be from before the accounts were opened. All accounts are opened together.
    package func check(_ balances: [Int?], mayPrecede: Bool = false) throws(Violation) {
        if balances.isEmpty, mayPrecede { return }
        let found = balances.reduce(0) { $0 + ($1 ?? 0) }
        guard balances.count == accounts, !balances.contains(nil), found == sum else {
            throw Violation("transfers keep the sum", "\(found) instead of \(sum): \(balances.map { $0 ?? -1 })")
        }
    }
}
