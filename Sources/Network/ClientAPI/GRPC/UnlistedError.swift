internal import MartletEtcdProto

/// An error without a code in etcd's list, for which etcd sends UNKNOWN. gRPC clients get UNKNOWN here, too. Clients of
/// the JSON gateway get `code`, because UNKNOWN is status 500 there, an error of the server.
struct UnlistedError: Error, CustomStringConvertible {
    var code: GRPCCode
    var description: String

    init(_ code: GRPCCode, _ message: String) {
        self.code = code
        description = message
    }
}
