import Foundation
import MartletEtcdProto
import SwiftProtobuf

/// A unary call of a session.
enum SessionCall: Sendable {
    case kv(KVRequest)
    case service(ServiceCall)

    var path: String {
        switch self {
        case .kv(let request): request.path
        case .service(let call): call.path
        }
    }

    var message: any Message {
        switch self {
        case .kv(let request): request.message
        case .service(let call): call.request
        }
    }

    /// Whether it can change keys.
    var changesKeys: Bool {
        switch self {
        case .kv(.range), .kv(.hashKV), .kv(.leaseGrant): false
        case .kv: true
        case .service(let call):
            !call.path.hasPrefix("/etcdserverpb.Lease/") && !(call.request is V3electionpb_LeaderRequest)
        }
    }
}

/// One step of a session. Watch streams are identified by numbers; a step for a stream that is not open has no effect,
/// so that any subsequence of a session is a valid session.
enum SessionStep: Sendable {
    case call(SessionCall)
    /// Starts a call that waits for a lock or an election.
    /// - Parameter key: the key that the server puts for it.
    case begin(SessionCall, key: String)
    /// A call that ends the wait of the pending one. The responses of both belong to this step.
    case release(SessionCall)
    case open(stream: Int)
    case close(stream: Int)
    case watch(Etcdserverpb_WatchRequest, stream: Int)
    /// Puts the fence key until the store reaches a revision. It replaces removed steps.
    case advance(revision: Int64)
    /// Requests progress on a new stream without watches, then closes the stream.
    case progressWithoutWatches

    static func kv(_ request: KVRequest) -> SessionStep { .call(.kv(request)) }
    static func service(_ call: ServiceCall) -> SessionStep { .call(.service(call)) }

    static func create(_ request: Etcdserverpb_WatchCreateRequest, stream: Int) -> SessionStep {
        .watch(.with { $0.createRequest = request }, stream: stream)
    }

    static func cancel(_ watch: Int64, stream: Int) -> SessionStep {
        .watch(.with { $0.cancelRequest.watchID = watch }, stream: stream)
    }

    static func progress(stream: Int) -> SessionStep {
        .watch(.with { $0.progressRequest = Etcdserverpb_WatchProgressRequest() }, stream: stream)
    }

    /// Whether it replaces removed steps.
    var isFiller: Bool { if case .advance = self { true } else { false } }

    /// For reports.
    var text: String {
        func describe(_ message: any Message) -> String {
            String(message.textFormatString().prefix(4000)).split(separator: "\n").map {
                $0.trimmingCharacters(in: .whitespaces)
            }.joined(separator: " ")
        }
        return switch self {
        case .call(let call): "\(call.path) \(describe(call.message))"
        case .begin(let call, let key): "start and wait at \(key): \(call.path) \(describe(call.message))"
        case .release(let call): "end the wait with \(call.path) \(describe(call.message))"
        case .open(let stream): "open stream \(stream)"
        case .close(let stream): "close stream \(stream)"
        case .watch(let request, let stream): "stream \(stream): \(describe(request))"
        case .advance(let revision): "advance to revision \(revision)"
        case .progressWithoutWatches: "request progress on a stream without watches"
        }
    }
}
