import Base
import MartletServerCore
import Testing
import martlet

@Suite struct ConnectionBudgetTests {
    @Test("Files are kept for the member, and neither clients nor peers can take all others")
    func dividesTheLimit() throws {
        for (limit, clients, peers) in [(1024, 739, 105), (300, 88, 32), (200, 10, 10), (1 << 20, 1_047_372, 1024)] {
            let budget = try ConnectionBudget(fileLimit: limit, openFiles: 30)
            #expect(budget.clients == clients)
            #expect(budget.peers == peers)
            #expect(budget.clients + budget.peers + 30 + ConnectionBudget.reservedFiles == limit)
        }
        #expect(throws: ValueError.self) { try ConnectionBudget(fileLimit: 190, openFiles: 30) }
    }
}
