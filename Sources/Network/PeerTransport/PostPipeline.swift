internal import Base
internal import MartletMemberCore
internal import MartletRaftProto
internal import NIOCore
internal import NIOHTTP1
internal import RaftCore

/// Sends raft messages as individual POSTs, over one persistent connection, to a peer that has no streams open yet.
/// Used on its event loop only.
final class PostPipeline {
    private let core: TransportCore
    private let peer: MemberID
    private let connection: PersistentConnection
    var urls: PeerURLs
    /// The raft messages to send. The first one is in flight.
    private var queue: [Message] = []
    private var isStopped = false
    /// Called with the outcome of each post, to update the peer's activity and metrics.
    var onOutcome: (Result<Void, any Error>) -> Void = { _ in }

    init(_ core: TransportCore, to peer: MemberID, urls: PeerURLs) {
        self.core = core
        self.peer = peer
        self.urls = urls
        connection = PersistentConnection(core.connector)
    }

    /// Queues a message for posting.
    /// - Returns: false if the message is dropped, because the queue is full or the pipeline has stopped.
    func post(_ message: Message) -> Bool {
        guard !isStopped, queue.count < PeerLimits.queuedPosts else { return false }
        queue.append(message)
        next()
        return true
    }

    func stop() {
        isStopped = true
        queue.removeAll()
        connection.close()
    }

    private func next() {
        guard !isStopped, !connection.isBusy, let message = queue.first else { return }
        connection.send(core.request(posting: message), to: urls.current ?? "") { [weak self] in self?.posted($0) }
    }

    private func posted(_ result: Result<ReceivedResponse, any Error>) {
        switch result {
        case .success(let response) where (200...299).contains(response.status):
            queue.removeFirst()
            onOutcome(.success(()))
            next()
        case .success(let response) where response.status == 403:
            queue.removeFirst()
            core.removed(reportedBy: peer)
            next()
        case .success(let response): failed(PeerFailure.status(response.status, ""))
        case .failure(let error): failed(error)
        }
    }

    /// Handles a failed post by dropping all queued messages. Raft resends what it still needs.
    private func failed(_ error: any Error) {
        queue.removeAll()
        connection.close()
        urls.advance()
        core.unreachable(peer)
        onOutcome(.failure(error))
    }
}

extension TransportCore {
    /// Returns the POST request that carries a raft message, and counts the message's bytes as sent.
    func request(posting message: Message) -> PeerRequest {
        var body: [UInt8] = []
        message.encode(to: &body)
        record(of: message.to).value.sentBytes += UInt64(body.count)
        var headers = identity.headers
        headers.add(name: "Content-Type", value: "application/protobuf")
        return PeerRequest(
            method: .POST, path: "/raft", headers: headers, body: body, timeout: PeerLimits.postTimeout)
    }
}
