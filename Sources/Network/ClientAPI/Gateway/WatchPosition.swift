internal import MartletEtcdProto
internal import SwiftProtobuf

/// The position of a browser in a watch. Its server-sent events have revisions as their IDs, and it sends the last one
/// when it connects again after a failure, so that it misses nothing. That works for one watch in a request.
struct WatchPosition {
    /// The watch starts with new events.
    private var startsNow = false

    /// Processes the request for a watch.
    /// - Parameter revision: the last one that the browser has received; the watch begins behind it.
    /// - Returns: the request for the services.
    mutating func request(_ message: [UInt8], after revision: Int64?) -> [UInt8] {
        guard var request = try? Etcdserverpb_WatchRequest(serializedBytes: message),
            case .createRequest(var create) = request.requestUnion
        else { return message }
        if let revision, revision < .max { create.startRevision = max(create.startRevision, revision + 1) }
        startsNow = create.startRevision == 0
        request.createRequest = create
        return (try? request.serializedBytes()) ?? message
    }

    /// The revision up to which all events have been sent with a response; nil if it does not say.
    func revision(of response: ArraySlice<UInt8>) -> Int64? {
        guard let response = try? Etcdserverpb_WatchResponse(serializedBytes: Array(response)), !response.fragment,
            !response.canceled, !response.created || startsNow
        else { return nil }
        return response.events.last?.kv.modRevision ?? response.header.revision
    }
}
