internal import MartletEtcdProto

/// An encoded gRPC request with its method path. The static functions build the requests of the KV service.
struct Request: Sendable {
    static let streamPath: String = "/etcdserverpb.KV/RangeStream"

    let path: String
    let message: [UInt8]
    /// The token of a user who has logged in.
    var token: String?

    var metadata: [(name: String, value: String)] { token.map { [("token", $0)] } ?? [] }

    /// Builds a range request.
    /// - Parameters:
    ///   - end: empty for a single key.
    ///   - revision: 0 for the newest.
    static func range(
        _ key: [UInt8], to end: [UInt8] = [], limit: Int = 0, at revision: Int64 = 0, isSerializable: Bool = false
    ) -> Request {
        var message: [UInt8] = []
        Wire.appendBytesField(1, key, to: &message)
        if !end.isEmpty { Wire.appendBytesField(2, end, to: &message) }
        if limit > 0 { Wire.appendVarintField(3, UInt64(limit), to: &message) }
        if revision > 0 { Wire.appendVarintField(4, UInt64(revision), to: &message) }
        if isSerializable { Wire.appendVarintField(7, 1, to: &message) }
        return Request(path: "/etcdserverpb.KV/Range", message: message)
    }

    static func put(_ key: [UInt8], _ value: ArraySlice<UInt8>) -> Request {
        var message: [UInt8] = []
        message.reserveCapacity(key.count + value.count + 16)
        Wire.appendBytesField(1, key, to: &message)
        Wire.appendBytesField(2, value, to: &message)
        return Request(path: "/etcdserverpb.KV/Put", message: message)
    }

    /// Builds the transaction with which Kubernetes updates an object: it puts the key if its mod revision is
    /// `revision`, and reads the key otherwise.
    static func update(_ key: [UInt8], _ value: ArraySlice<UInt8>, ifAt revision: Int64) -> Request {
        var compare: [UInt8] = []
        Wire.appendVarintField(2, 2, to: &compare)
        Wire.appendBytesField(3, key, to: &compare)
        Wire.appendVarintField(6, UInt64(revision), to: &compare)
        let put: [UInt8] = put(key, value).message
        var read: [UInt8] = []
        Wire.appendBytesField(1, range(key).message, to: &read)
        var message: [UInt8] = []
        message.reserveCapacity(put.count + compare.count + read.count + 24)
        Wire.appendBytesField(1, compare, to: &message)
        Wire.appendBytesHeader(2, count: Wire.bytesFieldSize(2, put.count), to: &message)
        Wire.appendBytesField(2, put, to: &message)
        Wire.appendBytesField(3, read, to: &message)
        return Request(path: "/etcdserverpb.KV/Txn", message: message)
    }

    static func delete(_ key: [UInt8], to end: [UInt8]) -> Request {
        Request(path: "/etcdserverpb.KV/DeleteRange", message: range(key, to: end).message)
    }

    static func compact(at revision: Int64, isPhysical: Bool = false) -> Request {
        var message: [UInt8] = []
        Wire.appendVarintField(1, UInt64(revision), to: &message)
        if isPhysical { Wire.appendVarintField(2, 1, to: &message) }
        return Request(path: "/etcdserverpb.KV/Compact", message: message)
    }
}

extension WireMessage {
    /// The revision in the header of a response.
    var revision: Int64 {
        get throws(WireError) { try message(1)?.signed(3) ?? 0 }
    }
}

/// The keys of one kind of object, named as Kubernetes names them.
struct Resource: Sendable {
    let prefix: [UInt8]

    init(_ name: String) { prefix = Array("/registry/\(name)/".utf8) }

    /// The end of the resource's key range: the first key after all keys with its prefix.
    var end: [UInt8] { prefix.dropLast() + [UInt8(ascii: "/") + 1] }

    /// Returns the key of the object with this number. Keys sort by number, and ten keys share a Kubernetes namespace.
    func key(_ number: Int) -> [UInt8] { namespace(of: number) + Array("object-".utf8) + decimalKey(number, size: 8) }

    func namespace(of number: Int) -> [UInt8] { prefix + decimalKey(number / 10, size: 7) + [UInt8(ascii: "/")] }
}
