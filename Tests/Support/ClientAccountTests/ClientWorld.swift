import Base
import MartletAdmission

/// Clients on links of their own at one server, in steps of 10 ms. A step is also a round trip, and the service's time.
final class ClientWorld {
    enum Manner: CaseIterable {
        case honest, cancelling
        /// Stops in the middle of its requests, or reads no response.
        case stuckSender, stuckReader
        /// Announces its requests, and sends one byte of each. The server cannot refuse it before it has them whole.
        case anonymous
    }

    struct Call {
        enum Stage { case sending, working, answering, reading, served, refused, cancelled }

        var length: Int
        var response: Int
        var start = 0
        var stage = Stage.sending
        var moved = 0
        var end = 0

        var isOver: Bool { stage == .served || stage == .refused || stage == .cancelled }
    }

    final class Client {
        let manner: Manner
        /// Bytes in a step.
        var link: Int
        var calls: [Call]
        var account = ClientAccount(budget, largestMessage: 2 << 20)
        var hasNarrowWindows = false
        var turn = 0
        /// As HAProxy: a stream whose window is closed holds up those behind it.
        var keepsOrder = false

        init(_ manner: Manner, megabits: Int, _ calls: [Call]) {
            (self.manner, link, self.calls) = (manner, megabits * 1250, calls)
            for slot in calls.indices { account.open(slot) }
        }

        var isDone: Bool { calls.allSatisfy(\.isOver) }
    }

    static let budget = ClientLimits.Budget(bytes: ClientLimits.budget(128 << 20, largestMessage: 2 << 20))

    let clients: [Client]
    private(set) var step = 0
    private(set) var most = 0
    private(set) var hasRunOut = false
    /// Of all clients, except the one whose turn it is.
    private(set) var held = MemoryUsage()

    init(_ clients: [Client]) { self.clients = clients }

    private var now: Int64 { Int64(step) * 10_000_000 }

    private func level(_ client: Client) -> MemoryLevel { MemoryLevel(Self.budget, held: held + client.account.held) }

    private func turn(of client: Client, _ body: () -> Void) {
        held = held - client.account.held
        body()
        held = held + client.account.held
    }

    func run(steps: Int, until isOver: () -> Bool = { false }) {
        for _ in 0..<steps {
            if isOver() { return }
            step += 1
            for client in clients where !client.isDone {
                turn(of: client) {
                    serve(client)
                    send(client)
                }
            }
            // Counted here, not by the accounts.
            var bytes = 0
            for client in clients {
                for call in client.calls where !call.isOver {
                    bytes += call.stage == .sending ? call.moved : call.stage == .reading ? call.response : call.length
                }
            }
            most = max(most, bytes - held.oversized)
            if MemoryLevel(Self.budget, held: held).scarce(of: held) > 0 { hasRunOut = true }
            if step % 25 == 0 { evict() }
        }
    }

    func cancelAll() {
        for client in clients {
            turn(of: client) { for slot in client.calls.indices { end(slot, client, .cancelled) } }
        }
    }

    private func send(_ client: Client) {
        let initial = client.hasNarrowWindows ? ClientLimits.narrowWindow : Self.budget.streamWindow
        var left = min(client.link, Self.budget.connectionWindow)
        var touched: [Int] = []
        for _ in client.calls.indices where left > 0 {
            client.turn = (client.turn + 1) % client.calls.count
            let (slot, call) = (client.turn, client.calls[client.turn])
            guard call.stage == .sending, call.start <= step else { continue }
            let wanted = client.manner == .anonymous ? 1 : client.manner == .stuckSender ? call.length - 1 : call.length
            let count = min(left, min(wanted, max(initial, client.account.window(of: slot))) - call.moved)
            if count <= 0, client.keepsOrder {
                client.turn -= 1
                break
            }
            guard count > 0 else { continue }
            left -= count
            client.calls[slot].moved += count
            var request = ClientAccount.Request()
            (request.length, request.arrived) = (call.length, call.moved + count)
            request.isComplete = request.arrived == call.length
            client.account.update(slot, input: request.arrived, output: 0, moved: count, at: now)
            client.account.receive(request, in: slot, at: now)
            touched.append(slot)
        }
        var admitted: [Int] = []
        client.account.admit(level(client), at: now, into: &admitted)
        for slot in admitted where client.calls[slot].moved == client.calls[slot].length { handOver(slot, client) }
        for slot in touched.reversed() where client.account.isExcessive(slot, level(client)) {
            end(slot, client, .refused)
        }
        client.hasNarrowWindows = client.account.needsNarrowWindows(hasThem: client.hasNarrowWindows)
    }

    private func handOver(_ slot: Int, _ client: Client) {
        client.account.update(slot, input: 0, output: 0, at: now)
        client.account.count(work: client.calls[slot].length, times: 1)
        client.calls[slot].stage = .working
    }

    private func serve(_ client: Client) {
        var left = client.manner == .stuckReader ? 0 : client.link
        for (slot, call) in client.calls.enumerated() where !call.isOver {
            if client.manner == .cancelling, step > call.start + 3 * slot {
                end(slot, client, .cancelled)
            } else if call.stage == .working {
                client.calls[slot].stage = .answering
            } else if call.stage == .answering, client.account.reserve(call.response, for: slot, level(client)) {
                guard client.account.queue(call.response, in: slot, level(client)) else {
                    end(slot, client, .refused)
                    continue
                }
                client.account.count(work: call.length, times: -1)
                client.account.update(slot, input: 0, output: call.response, at: now)
                (client.calls[slot].stage, client.calls[slot].moved) = (.reading, 0)
            } else if call.stage == .reading, left > 0 {
                let count = min(left, call.response - call.moved)
                left -= count
                client.calls[slot].moved += count
                client.account.update(slot, input: 0, output: call.response, moved: count, at: now)
                if call.moved + count == call.response { end(slot, client, .served) }
            }
        }
    }

    private func end(_ slot: Int, _ client: Client, _ stage: Call.Stage) {
        let call = client.calls[slot]
        guard !call.isOver else { return }
        if call.stage == .working || call.stage == .answering { client.account.count(work: call.length, times: -1) }
        client.account.close(slot)
        (client.calls[slot].stage, client.calls[slot].end) = (stage, step)
    }

    private func evict() {
        let level = MemoryLevel(Self.budget, held: held)
        let found = clients.map { (client: $0, stalled: $0.account.stalled(level, at: now)) }
        var freed = 0
        for (client, stalled) in found.sorted(by: { $0.stalled.bytes > $1.stalled.bytes }) {
            if client.account.isJammed(at: now) { client.account.opensAllWindows = true }
            let blockers = client.account.takeBlockers(isReading: true, at: now)
            let slots = blockers + (freed < Self.budget.evicted ? stalled.slots : [])
            turn(of: client) { for slot in slots { end(slot, client, .refused) } }
            freed += stalled.bytes
        }
    }
}
