internal import MartletEtcdProto

/// An error to which etcd assigns no gRPC code, and which it therefore sends as UNKNOWN. This server also sends UNKNOWN
/// to gRPC clients. Clients of the JSON gateway get `code` instead, because UNKNOWN would become HTTP status 500, a
/// server error.
struct UnlistedError: Error, CustomStringConvertible {
    var code: GRPCCode
    var description: String

    init(_ code: GRPCCode, _ message: String) {
        self.code = code
        description = message
    }
}
