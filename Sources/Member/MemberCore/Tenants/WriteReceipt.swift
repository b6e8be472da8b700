internal import MartletAdmission

/// Accompanies the response to a write that has taken turns with other tenants' writes. The receiver of the response
/// must not keep it: the write counts against its party's window until the receipt is released.
package final class WriteReceipt: Sendable {
    /// The call ID of the write.
    package let callID: UInt64
    /// How long the write has waited for its tenant's rate or turn. That time is no sign of a slow member.
    package let waited: Duration

    init(callID: UInt64, waited: Duration) {
        self.callID = callID
        self.waited = waited
    }
}

/// The applied writes whose responses an event loop has yet to send, by party.
///
/// Sending a response costs more than applying a small write. If a party's window opened as soon as its writes were
/// applied, its responses would pile up at the event loops, ahead of everybody else's.
struct UnsentResponses {
    private struct Entry {
        weak var receipt: WriteReceipt?
        let cost: Int
    }

    private struct Backlog {
        var entries: ArraySlice<Entry> = []
        var cost: Int = 0

        /// Drops the sent responses at the front. One that is sent out of order counts until the earlier ones are sent.
        mutating func dropSent() {
            while let first = entries.first, first.receipt == nil {
                cost -= first.cost
                entries.removeFirst()
            }
        }
    }

    /// How soon the member looks again at a party that waits for its responses. The release of a receipt is no event.
    static let pollInterval: Duration = .microseconds(250)

    private var backlogs: [Party: Backlog] = [:]

    mutating func add(_ receipt: WriteReceipt, cost: Int, of party: Party) {
        backlogs[party, default: Backlog()].entries.append(Entry(receipt: receipt, cost: cost))
        backlogs[party]?.cost += cost
    }

    /// Returns the cost of the party's writes whose responses are unsent. Takes amortised O(1).
    mutating func cost(of party: Party) -> Int {
        guard let position = backlogs.index(forKey: party) else { return 0 }
        backlogs.values[position].dropSent()
        guard backlogs.values[position].entries.isEmpty else { return backlogs.values[position].cost }
        backlogs.remove(at: position)
        return 0
    }

    /// Forgets the responses that have been sent. The member calls this once a tick.
    mutating func tidy() { for party in Array(backlogs.keys) { _ = cost(of: party) } }
}
