internal import MartletEtcdProto
internal import SwiftProtobuf

/// Lets a browser resume a watch without missing events. Each server-sent event has a revision as its ID, and the
/// browser sends the last ID when it reconnects. This works only for a request with a single watch.
struct WatchPosition {
    /// Whether the watch starts at the current revision, because its request has no start revision.
    private var startsNow = false

    /// Adjusts the start revision of a request that creates a watch.
    /// - Parameter revision: the last revision that the browser has received. The watch begins after it.
    /// - Returns: the encoded request to pass to the service.
    mutating func request(_ message: [UInt8], after revision: Int64?) -> [UInt8] {
        guard var request = try? Etcdserverpb_WatchRequest(serializedBytes: message),
            case .createRequest(var create) = request.requestUnion
        else { return message }
        if let revision, revision < .max { create.startRevision = max(create.startRevision, revision + 1) }
        startsNow = create.startRevision == 0
        request.createRequest = create
        return (try? request.serializedBytes()) ?? message
    }

    /// Returns the revision up to which the client has all events once it receives `response`, or nil if the response
    /// does not establish one.
    func revision(of response: ArraySlice<UInt8>) -> Int64? {
        guard let response = try? Etcdserverpb_WatchResponse(serializedBytes: Array(response)), !response.fragment,
            !response.canceled, !response.created || startsNow
        else { return nil }
        return response.events.last?.kv.modRevision ?? response.header.revision
    }
}
