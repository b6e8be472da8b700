internal import Base
internal import MartletAdmission
package import MartletEtcdProto
package import MartletMVCC
package import MartletWatch

/// Identifies a `ResponseSink`, the event loop that receives responses. They are numbered from 0, in the order of their
/// first requests.
package typealias SinkID = Int

/// The destination of the response to a request.
package struct RequestToken: Sendable, Hashable {
    package var sink: SinkID
    package var callID: UInt64
    /// The number that distinguishes this client from others on the same event loop; see ``ClientRequest/client``.
    private var clientNumber: UInt32
    /// How many bytes of the response the caller takes at a time; see ``ClientRequest/partSize``. Equality and hashing
    /// ignore it.
    var partSize: UInt32 = 0

    package var client: ClientKey { ClientKey(sink: sink, client: clientNumber) }

    /// Creates the address for the response to a call. For `client`, see ``ClientRequest/client``.
    package init(sink: SinkID, callID: UInt64, client: UInt32 = 0) {
        self.sink = sink
        self.callID = callID
        clientNumber = client
    }

    package static func == (a: RequestToken, b: RequestToken) -> Bool { a.callID == b.callID && a.client == b.client }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(callID)
        hasher.combine(client)
    }
}

extension ClientRequest {
    /// Returns the destination of the response to this request, which the event loop `sink` has submitted.
    func address(at sink: SinkID) -> RequestToken {
        var address = RequestToken(sink: sink, callID: callID, client: client)
        address.partSize = partSize
        return address
    }
}

/// Identifies a client by the event loop that receives its responses, and by its number there
/// (``ClientRequest/client``).
package struct ClientKey: Hashable, Sendable {
    var sink: SinkID
    var client: UInt32
}

/// Collects responses in batches, by the event loop that receives them. Short responses share a batch, so that each
/// loop is called only once.
package struct ResponseBuffer {
    /// A batch of this size takes no further responses, because growing it would copy it.
    private static let fullBytes: Int = 32 << 10

    private var batches: [ResponseBatch] = []
    /// The batches that are already full. They are delivered before those in `batches`.
    private var full: [(sink: SinkID, batch: ResponseBatch)] = []

    package init() {}

    /// Responds with the message that `encode` appends. If it throws, the bytes that it appended are removed.
    package mutating func answer(
        _ address: RequestToken, _ encode: (inout [UInt8]) throws(EtcdError) -> Void
    ) {
        offer(address) { out throws(EtcdError) in
            try encode(&out)
            return true
        }
    }

    /// Responds with the message that `encode` appends, unless it returns false: then there is no response. If it
    /// throws, the bytes that it appended are removed.
    package mutating func offer(
        _ address: RequestToken, _ encode: (inout [UInt8]) throws(EtcdError) -> Bool
    ) {
        endBatch(of: address.sink, from: Self.fullBytes)
        let start = batches[address.sink].bytes.count
        do throws(EtcdError) {
            guard try encode(&batches[address.sink].bytes) else {
                assert(batches[address.sink].bytes.count == start, "bytes that belong to no response")
                return
            }
            let range = start..<batches[address.sink].bytes.count
            batches[address.sink].responses.append(.init(callID: address.callID, range: range))
        } catch {
            batches[address.sink].bytes.removeSubrange(start...)
            refuse(address, error)
        }
    }

    /// Responds with a copy of an encoded message.
    package mutating func answer(_ address: RequestToken, with message: ArraySlice<UInt8>) {
        endBatch(of: address.sink, from: Self.fullBytes)
        let start = batches[address.sink].bytes.count
        batches[address.sink].bytes.append(contentsOf: message)
        let range = start..<batches[address.sink].bytes.count
        batches[address.sink].responses.append(.init(callID: address.callID, range: range))
    }

    /// Responds with a long message, without copying it.
    package mutating func answer(_ address: RequestToken, taking message: consuming [UInt8]) {
        endBatch(of: address.sink, from: 1)
        let count = message.count
        batches[address.sink].bytes = message
        batches[address.sink].responses.append(.init(callID: address.callID, range: 0..<count))
    }

    /// Responds with a copy of the backend.
    package mutating func answer(_ address: RequestToken, with snapshot: BackendSnapshot) {
        ensureBatch(for: address.sink)
        batches[address.sink].responses.append(.init(callID: address.callID, range: 0..<0, snapshot: snapshot))
    }

    package mutating func answer(_ address: RequestToken, with plan: RangePlan) {
        ensureBatch(for: address.sink)
        batches[address.sink].responses.append(.init(callID: address.callID, plan: plan))
    }

    /// Responds with a function that computes the message. The receiver of the response calls it.
    package mutating func answer(
        _ address: RequestToken, workedOutBy work: @escaping @Sendable () throws(EtcdError) -> [UInt8]
    ) {
        ensureBatch(for: address.sink)
        batches[address.sink].responses.append(.init(callID: address.callID, range: 0..<0, work: work))
    }

    /// Queues a message for the watches of the event loop `sink`.
    package mutating func report(_ report: FeedMessage, to sink: SinkID) {
        ensureBatch(for: sink)
        batches[sink].watches.append(report)
    }

    /// Asks the event loop `sink` to buffer its half-sent responses that need history up to `revision`; see
    /// ``ResponseBatch/revokedPinRevision``.
    mutating func revoke(through revision: Int64, at sink: SinkID) {
        ensureBatch(for: sink)
        batches[sink].revokedPinRevision = max(batches[sink].revokedPinRevision, revision)
    }

    /// Attaches the times at which a write was appended, synced and committed to the last response for the event loop
    /// `sink`.
    package mutating func add(_ stages: RequestStages, for sink: SinkID) {
        ensureBatch(for: sink)
        assert(
            batches[sink].responses.last?.callID == stages.callID,
            "the sink expects stages in the order of the responses, and request \(stages.callID) has none")
        batches[sink].stages.append(stages)
    }

    /// Tells a call's event loop to which party the call belongs; see ``ResponseBatch/parties``.
    mutating func note(_ party: Party, of address: RequestToken) {
        ensureBatch(for: address.sink)
        batches[address.sink].parties.append((address.callID, party))
    }

    /// Attaches a receipt to the last response for the event loop `sink`.
    mutating func add(_ receipt: WriteReceipt, for sink: SinkID) {
        assert(batches[sink].responses.last?.callID == receipt.callID, "request \(receipt.callID) has no response")
        batches[sink].receipts.append(receipt)
    }

    package mutating func refuse(_ address: RequestToken, _ error: EtcdError) {
        ensureBatch(for: address.sink)
        batches[address.sink].responses.append(.init(callID: address.callID, range: 0..<0, error: error))
    }

    /// Attaches a staleness limit to the response that was last added for the event loop `sink`.
    package mutating func bindLast(of sink: SinkID, to age: StateAge) {
        assert(batches[sink].responses.last?.age == nil, "a response has two limits for the age of its state")
        batches[sink].responses[batches[sink].responses.count - 1].age = age
    }

    /// Marks the last response for the event loop `sink` as a part of a streamed range that continues at `next`.
    package mutating func continueLast(of sink: SinkID, at next: RangeCursor) {
        assert(batches[sink].responses.last?.error == nil, "a range continues that was refused")
        assert(batches[sink].responses.last?.next == nil, "a part of a range continues at two places")
        batches[sink].responses[batches[sink].responses.count - 1].next = next
    }

    /// Begins a new batch for the event loop `sink` if its current one has at least `bytes`. Messages for watches move
    /// to the new batch, so they stay after all responses.
    private mutating func endBatch(of sink: SinkID, from bytes: Int) {
        ensureBatch(for: sink)
        guard batches[sink].bytes.count >= bytes else { return }
        var batch: ResponseBatch = exchange(&batches[sink], with: ResponseBatch())
        swap(&batch.watches, &batches[sink].watches)
        Self.checkInvariants(of: batch)
        full.append((sink, batch))
    }

    private mutating func ensureBatch(for sink: SinkID) {
        assert(sink >= 0, "sink \(sink) has no batch: sinks are counted from 0")
        while batches.count <= sink { batches.append(ResponseBatch()) }
    }

    /// Appends every non-empty batch to `responses`, and resets the buffer. Full batches come first. Next come those
    /// with watch events, because events take longer to reach their clients. Otherwise the batches are ordered by
    /// `SinkID`.
    package mutating func drain(into responses: inout [(sink: SinkID, batch: ResponseBatch)]) {
        if !full.isEmpty { responses += exchange(&full, with: []) }
        for sink in batches.indices where !batches[sink].watches.isEmpty { drain(sink, into: &responses) }
        for sink in batches.indices where !batches[sink].isEmpty { drain(sink, into: &responses) }
    }

    private mutating func drain(_ sink: SinkID, into responses: inout [(sink: SinkID, batch: ResponseBatch)]) {
        var batch = ResponseBatch()
        swap(&batch, &batches[sink])
        Self.checkInvariants(of: batch)
        responses.append((sink, batch))
    }

    private static func checkInvariants(of batch: ResponseBatch) {
        assert(
            batch.responses.allSatisfy { $0.range.upperBound <= batch.bytes.count },
            "a response lies outside of the batch")
        assert(
            batch.responses.reduce(0) { $0 + $1.range.count } == batch.bytes.count,
            "bytes belong to no response, or to two")
        assert(batch.stages.count <= batch.responses.count, "a response has the stages of two requests")
    }
}
