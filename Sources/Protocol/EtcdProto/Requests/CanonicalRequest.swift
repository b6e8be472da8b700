internal import SwiftProtobuf

/// Converts a client's request to the bytes that etcd would put into the raft log. etcd re-encodes a request instead of
/// logging the client's bytes. The difference matters because older etcd versions tell an empty field from an absent
/// one, and all members must apply the same request (docs/internals/compatibility.md).
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public enum CanonicalRequest {
    /// The maximum nesting depth of a message that is re-encoded. It allows 128 nested transactions, which is etcd's
    /// limit unless `--max-txn-ops` is raised. A request that is already in etcd's encoding has no such limit.
    private static let messageDepth = 260

    /// Returns a `PutRequest` in its canonical encoding, the one that etcd's encoder produces.
    /// - Parameter form: how `message` compares with that encoding, as found when it was decoded.
    /// - Returns: `message` itself if it is canonical, as almost every request is.
    /// - Throws: if versions of etcd interpret the request differently.
    public static func put(_ message: [UInt8], _ form: WireForm) throws(EtcdError) -> [UInt8] {
        form == .canonical ? message : try encode(Etcdserverpb_PutRequest.self, message, form)
    }

    public static func deleteRange(_ message: [UInt8], _ form: WireForm) throws(EtcdError) -> [UInt8] {
        form == .canonical ? message : try encode(Etcdserverpb_DeleteRangeRequest.self, message, form)
    }

    public static func txn(_ message: [UInt8], _ form: WireForm) throws(EtcdError) -> [UInt8] {
        form == .canonical ? message : try encode(Etcdserverpb_TxnRequest.self, message, form)
    }

    public static func compaction(_ message: [UInt8], _ form: WireForm) throws(EtcdError) -> [UInt8] {
        form == .canonical ? message : try encode(Etcdserverpb_CompactionRequest.self, message, form)
    }

    public static func alarm(_ message: [UInt8], _ form: WireForm) throws(EtcdError) -> [UInt8] {
        form == .canonical ? message : try encode(Etcdserverpb_AlarmRequest.self, message, form)
    }

    /// Re-encodes the data of a log entry, an `InternalRaftRequest`, without its unknown fields. Known fields with an
    /// unexpected wire type count as unknown.
    public static func entry(_ data: [UInt8]) throws(EtcdError) -> [UInt8] {
        try encode(Etcdserverpb_InternalRaftRequest.self, data, .equivalent, keepsUnknownFields: false)
    }

    private static func encode<M: Message>(
        _ type: M.Type, _ message: [UInt8], _ form: WireForm, keepsUnknownFields: Bool = true
    ) throws(EtcdError) -> [UInt8] {
        guard form < .disputed else { throw .malformedRequest }
        var options = BinaryDecodingOptions()
        options.messageDepthLimit = messageDepth
        options.discardUnknownFields = !keepsUnknownFields
        do {
            return try M(serializedBytes: message, options: options).serializedBytes()
        } catch {
            throw .malformedRequest
        }
    }
}
