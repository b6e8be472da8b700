internal import Base
internal import MartletEtcdProto
internal import MartletMemberCore
internal import NIOCore
internal import RaftCore

/// Carries forwarded lease requests and learner promotions, and their answers, to and from one Martlet peer. They
/// travel on the two raft streams, so they need no connection of their own. Used on its event loop only.
///
/// Each direction uses its less busy stream. A follower sends calls on the `MsgApp` stream, because its proposals take
/// the other stream. The leader answers on that other stream.
final class CallTunnel {
    /// The time after which a forwarded lease request counts as lost. It is the one second within which the leader
    /// answers, plus a margin of one second.
    private static let answerTimeout: TimeAmount = .seconds(2)
    /// How long forwarded calls and answers are batched while no raft stream is open and each message needs its own
    /// POST. Without batching they could crowd out raft's messages.
    private static let postInterval: TimeAmount = .milliseconds(100)
    /// The status that replaces an answer which is too long for a raft stream. The follower then repeats the call over
    /// HTTP.
    private static let tooLarge: UInt16 = 413

    private unowned let core: TransportCore
    private let peer: MemberID
    /// The encoded frames of calls and of answers that have not been sent yet.
    private var calls: [UInt8] = []
    private var answers: [UInt8] = []
    private var isFlushDue: Bool = false
    /// The forwarded lease requests that await the leader's answer, by call number. The member limits how many there
    /// are.
    private var awaited: [UInt64: (request: ForwardedLeaseRequest, due: NIODeadline)] = [:]
    /// The call numbers of the forwarded learner promotions that await the leader's answer.
    private var promotions: Set<UInt64> = []
    private var timer: Scheduled<Void>?

    init(_ core: TransportCore, to peer: MemberID) {
        self.core = core
        self.peer = peer
    }

    // MARK: The follower

    func send(_ forwarded: ForwardedLeaseRequest) {
        awaited[forwarded.number] = (forwarded, core.eventLoop.now + Self.answerTimeout)
        let lease = UInt64(bitPattern: forwarded.request.lease.rawValue)
        queue(CallFrame(CallFrame.Kind(forwarded.request.kind), number: forwarded.number, .call(lease)))
        if timer == nil { scheduleExpiry() }
    }

    func send(_ promotion: ForwardedPromotion) {
        promotions.insert(promotion.number)
        queue(CallFrame(.promotion, number: promotion.number, .call(promotion.learner.rawValue)))
    }

    /// Gives up on all unanswered forwarded calls, because they may have been lost with a raft stream that has ended.
    /// The member retries lease requests, while learner promotions fail with a timeout.
    func retryAll() {
        retry(dueBy: .distantFuture)
        for number in exchange(&promotions, with: []) { core.report(.promoted(number: number, .timeout)) }
    }

    private func retry(dueBy time: NIODeadline) {
        let lost = awaited.values.filter { $0.due <= time }.map(\.request)
        for request in lost { awaited[request.number] = nil }
        if !lost.isEmpty { core.retry(lost) }
    }

    private func scheduleExpiry() {
        timer = core.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(500)) { [weak self] in
            guard let self else { return }
            timer = nil
            retry(dueBy: core.eventLoop.now)
            if !awaited.isEmpty { scheduleExpiry() }
        }
    }

    /// Handles the leader's answer to a call.
    /// - Returns: the result to report to the member for a lease request, or nil if there is none to report.
    private func answered(
        _ frame: CallFrame, status: UInt16, body: [UInt8]
    ) -> (number: UInt64, answer: LeaseResponse?)? {
        guard let kind = frame.kind.leaseKind else {
            guard promotions.remove(frame.number) != nil else { return nil }
            core.report(.promoted(number: frame.number, PromotionResponse.error(status: Int(status), body: body)))
            return nil
        }
        let request = awaited.removeValue(forKey: frame.number)?.request
        if status == Self.tooLarge, let request {
            core.forwardOverHTTP(request)
            return nil
        }
        let answer = LeaseResponse(status: Int(status), body: body, to: LeaseRequest(kind, of: .none))
        // Accept an answer even after its request has timed out, or no request would succeed over a slow link. Drop a
        // late error, because the request has already been reported as lost.
        return answer == nil && request == nil ? nil : (frame.number, answer)
    }

    // MARK: Follower and leader

    func receive(_ frames: [CallFrame]) {
        var calls: [(frame: CallFrame, request: LeaseRequest)] = []
        var answers: [(number: UInt64, answer: LeaseResponse?)] = []
        for frame in frames {
            switch (frame.content, frame.kind.leaseKind) {
            case (.answer(let status, let body), _):
                if let answer = answered(frame, status: status, body: body) { answers.append(answer) }
            case (.call(let id), let kind?):
                var request = LeaseRequest(kind, of: LeaseID(Int64(bitPattern: id)), isForwarded: true)
                if kind == .timeToLive(keys: true) { request.responseLimit = Int32(PeerLimits.callAnswerBytes) }
                calls.append((frame, request))
            case (.call(let id), nil):
                core.endpoints.promote(String(id)) { [weak self] in
                    // Omit the body after a successful promotion: it is the member list, which the follower does not
                    // read.
                    self?.answer(frame, status: $0.status, body: $0.status == 200 ? [] : $0.body)
                }
            }
        }
        if !answers.isEmpty { core.report(.leasesAnswered(answers)) }
        guard !calls.isEmpty else { return }
        core.endpoints.memberClient.send(calls.map(\.request)) { [weak self, calls] index, result in
            let response = PeerEndpoints.response(to: calls[index].request, result)
            self?.answer(calls[index].frame, status: response.status, body: response.body)
        }
    }

    private func answer(_ call: CallFrame, status: Int, body: [UInt8]) {
        let fits = body.count <= PeerLimits.callAnswerBytes
        let content = CallFrame.Content.answer(status: fits ? UInt16(status) : Self.tooLarge, body: fits ? body : [])
        queue(CallFrame(call.kind, number: call.number, content))
    }

    private func queue(_ frame: CallFrame) {
        if case .call = frame.content { frame.append(to: &calls) } else { frame.append(to: &answers) }
        if calls.count + answers.count >= PeerLimits.callMessageBytes { return flush() }
        guard !exchange(&isFlushDue, with: true) else { return }
        let flush: () -> Void = { [weak self] in
            self?.isFlushDue = false
            self?.flush()
        }
        if core.peer(peer)?.postsMessages == true {
            core.eventLoop.assumeIsolated().scheduleTask(in: Self.postInterval, flush)
        } else {
            core.eventLoop.assumeIsolated().execute(flush)
        }
    }

    private func flush() {
        let calls = exchange(&self.calls, with: [])
        let answers = exchange(&self.answers, with: [])
        guard let peer = core.peer(peer) else { return }
        let local = core.identity.localID
        if !calls.isEmpty { peer.queue(amongAppends: Message(callFrames: calls, from: local, to: peer.id)) }
        if !answers.isEmpty { peer.queue(Message(callFrames: answers, from: local, to: peer.id)) }
        peer.flush()
    }
}

extension CallFrame.Kind {
    fileprivate init(_ kind: LeaseRequest.Kind) {
        self =
            switch kind {
            case .keepAlive: .renewal
            case .timeToLive(let keys): keys ? .timeToLiveWithKeys : .timeToLive
            }
    }

    fileprivate var leaseKind: LeaseRequest.Kind? {
        switch self {
        case .renewal: .keepAlive
        case .timeToLive: .timeToLive(keys: false)
        case .timeToLiveWithKeys: .timeToLive(keys: true)
        case .promotion: nil
        }
    }
}
