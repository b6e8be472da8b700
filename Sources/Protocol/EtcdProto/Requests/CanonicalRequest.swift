internal import SwiftProtobuf

/// Converts a client's request to the bytes that etcd would put into the raft log. etcd logs a request as its own
/// encoder writes it, not as the client sent it, and its older decoder distinguishes an empty field from an absent one.
/// So every member must get the same bytes (docs/internals/compatibility.md).
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public enum CanonicalRequest {
    /// Maximum nesting depth of messages that are re-encoded: 128 nested transactions, etcd's limit unless
    /// `--max-txn-ops` is raised. Canonical requests are not re-encoded and have no such limit.
    private static let messageDepth = 260

    /// Returns the canonical encoding of a `PutRequest`.
    /// - Parameter form: the form of `message` that its decoder reported.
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
