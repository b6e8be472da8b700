internal import Foundation
package import MartletEtcdProto

extension ObservedEvent {
    package init(_ event: Mvccpb_Event) {
        let value = event.type == .delete ? nil : String(decoding: event.kv.value, as: UTF8.self)
        self.init(
            revision: event.kv.modRevision,
            change: ObservedChange(String(decoding: event.kv.key, as: UTF8.self), value),
            previous: event.hasPrevKv ? String(decoding: event.prevKv.value, as: UTF8.self) : nil)
    }
}

extension ObservedResponse {
    /// Converts an etcd response for one watch. If a progress notification is for the whole stream, pass it to each of
    /// the stream's watches.
    package init(_ response: Etcdserverpb_WatchResponse) {
        self.init(revision: response.header.revision)
        isCreated = response.created
        isCanceled = response.canceled
        compactRevision = response.compactRevision
        isFragment = response.fragment
        events = response.events.map(ObservedEvent.init)
    }
}
