internal import FoundationEssentials
internal import MartletEtcdProto
internal import SwiftProtobuf

extension Etcdserverpb_Compare {
    /// Returns the condition that a key was last changed at `revision`, or is absent if that is 0.
    static func modRevision(of key: Data, is revision: Int64) -> Etcdserverpb_Compare {
        .with {
            $0.key = key
            $0.target = .mod
            $0.modRevision = revision
        }
    }
}
