internal import Base
internal import NIOCore
internal import NIOHTTP1

/// Collects the headers of the request that is being received. Each connection needs only one instance, because header
/// blocks do not interleave.
///
/// This is a class because ``ServerConnection`` would copy a struct each time it reads a computed property.
final class RequestHead {
    /// Why a call is refused before its message is read.
    struct Refusal {
        var httpStatus: UInt16 = 200
        var status: GRPCStatus
    }

    /// The size of the header list so far, counted as in RFC 9113 section 10.5.1.
    private(set) var listBytes = 0
    /// The number of the gRPC method, or -1 until the request's path is resolved. If an earlier call had the same path,
    /// the number comes from a cache and ``path`` stays empty.
    var method = -1
    var path: [UInt8] = []
    var encoding = MessageEncoding.identity
    var timeout: TimeAmount?
    /// The headers that go into ``CallMetadata``, each encoded as its ``MetadataField`` number, a four-byte length and
    /// its value.
    var metadata: [UInt8] = []

    /// Whether calls are traced. If not, the `traceparent` header is ignored: it differs for each call, so calls could
    /// not share one ``CallMetadata`` object.
    var takesTraceParent = false

    private var authority: [UInt8] = []
    /// All header fields that follow `:path`, if that path is not a cached gRPC method. They are needed in case the
    /// request is plain HTTP.
    private var fields: [(String, String)] = []
    private var isPost = false
    private var httpMethod = ""
    private var hasContentType = false
    private var contentType: String?
    private var timeoutError: String?
    private var unknownEncoding: String?

    func reset() {
        listBytes = 0
        method = -1
        if !path.isEmpty { path = [] }
        authority.removeAll(keepingCapacity: true)
        if !fields.isEmpty { fields = [] }
        encoding = .identity
        timeout = nil
        metadata.removeAll(keepingCapacity: true)
        isPost = false
        hasContentType = false
        contentType = nil
        timeoutError = nil
        unknownEncoding = nil
    }

    /// Processes one header field. A field with an unknown name only adds to the size of the header list.
    /// - Returns: the size of the header list so far.
    func receive(
        name: some RandomAccessCollection<UInt8>, value: some RandomAccessCollection<UInt8>, paths: PathTable
    ) -> Int {
        listBytes += name.count + value.count + 32
        if method < 0, !path.isEmpty, name.first != UInt8(ascii: ":") {
            fields.append((String(decoding: name, as: UTF8.self), String(decoding: value, as: UTF8.self)))
        }
        switch name.count {
        case 5 where Self.matches(name, ":path"):
            if let known = paths.method(of: value) { method = known } else { path = Array(value) }
        case 5 where Self.matches(name, "token"):
            addMetadata(.token, value)
        case 7 where Self.matches(name, ":method"):
            setHTTPMethod(value)
        case 9 where Self.matches(name, "hasleader"):
            addMetadata(.hasLeader, value)
        case 10 where method < 0 && Self.matches(name, ":authority"):
            authority.append(contentsOf: value)
        case 11 where takesTraceParent && value.count <= Self.longestTraceParent && Self.matches(name, "traceparent"):
            addMetadata(.traceParent, value)
        case 12 where Self.matches(name, "content-type"):
            setContentType(value)
        case 12 where Self.matches(name, "grpc-timeout"):
            setTimeout(value)
        case 13 where Self.matches(name, "grpc-encoding"):
            setEncoding(value)
        case 13 where Self.matches(name, "authorization"):
            addMetadata(.authorization, value)
        case 18 where Self.matches(name, "client-api-version"):
            addMetadata(.clientAPIVersion, value)
        case 18 where Self.matches(name, "grpcgateway-accept"):
            addMetadata(.gatewayAccept, value)
        case 24 where Self.matches(name, "martlet-max-staleness-ms"):
            addMetadata(.maxStaleness, value)
        default:
            break
        }
        return listBytes
    }

    /// The maximum length of the `traceparent` header. Version 00 has 55 bytes, and later versions may have more.
    private static let longestTraceParent = 128

    private static let grpc = Array("application/grpc".utf8)

    /// Compares `bytes` with a static string, byte by byte. A `String` would be several times slower, and an array
    /// constant would cost a retain for each of a request's eight header fields.
    @inline(__always)
    private static func matches(_ bytes: some RandomAccessCollection<UInt8>, _ text: StaticString) -> Bool {
        guard bytes.count == text.utf8CodeUnitCount else { return false }
        // SAFETY: the text has as many bytes as `bytes`, and lives as long as the program.
        var next = text.utf8Start
        for byte in bytes {
            if byte != next.pointee { return false }
            next += 1
        }
        return true
    }

    private func setHTTPMethod(_ value: some RandomAccessCollection<UInt8>) {
        isPost = Self.matches(value, "POST")
        if !isPost { httpMethod = String(decoding: value, as: UTF8.self) }
    }

    /// Records whether the content type is `application/grpc`, alone or followed by `+` or `;`. Case is ignored.
    private func setContentType(_ value: some RandomAccessCollection<UInt8>) {
        if Self.matches(value, "application/grpc") {
            hasContentType = true
            return
        }
        var rest = value[...]
        let matches = Self.grpc.allSatisfy { byte in
            guard let next = rest.popFirst() else { return false }
            return next == byte || (next >= UInt8(ascii: "A") && next <= UInt8(ascii: "Z") && next | 0x20 == byte)
        }
        hasContentType =
            matches && (rest.isEmpty || rest.first == UInt8(ascii: "+") || rest.first == UInt8(ascii: ";"))
        if !hasContentType { contentType = String(decoding: value, as: UTF8.self) }
    }

    private func setTimeout(_ value: some RandomAccessCollection<UInt8>) {
        do throws(GRPCTimeout.Malformed) {
            timeout = try GRPCTimeout.parse(value)
        } catch {
            timeoutError = GRPCTimeout.message(for: error, value: value)
        }
    }

    private func setEncoding(_ value: some RandomAccessCollection<UInt8>) {
        if value.elementsEqual("gzip".utf8) {
            encoding = .gzip
        } else if !value.isEmpty && !value.elementsEqual("identity".utf8) {
            unknownEncoding = String(decoding: value, as: UTF8.self)
        }
    }

    private func addMetadata(_ field: MetadataField, _ value: some RandomAccessCollection<UInt8>) {
        metadata.append(field.rawValue)
        metadata.append(bigEndian: UInt32(truncatingIfNeeded: value.count))
        metadata.append(contentsOf: value)
    }

    /// Whether the request has gRPC's content type.
    var isGRPC: Bool { hasContentType }

    /// The headers as an HTTP request head, for a request that is not gRPC.
    var request: HTTPRequestHead {
        var headers = HTTPHeaders(fields.filter { $0.0.utf8.allSatisfy { $0 < 0x80 } })
        if !authority.isEmpty { headers.replaceOrAdd(name: "host", value: String(decoding: authority, as: UTF8.self)) }
        return HTTPRequestHead(
            version: HTTPVersion(major: 2, minor: 0), method: HTTPMethod(rawValue: isPost ? "POST" : httpMethod),
            uri: String(decoding: path, as: UTF8.self), headers: headers)
    }

    /// The error response for a request with an invalid content type, timeout or HTTP method, or nil if all three are
    /// valid. The order of the checks and the wording are grpc-go's.
    var protocolRefusal: Refusal? {
        if !hasContentType {
            let message = "invalid gRPC request content-type \"\(contentType ?? "")\""
            return Refusal(httpStatus: 415, status: GRPCStatus(code: GRPCStatus.invalidArgument, message: message))
        }
        if let timeoutError {
            return Refusal(httpStatus: 400, status: GRPCStatus(code: GRPCStatus.internal, message: timeoutError))
        }
        if !isPost {
            let message = "Received a HEADERS frame with :method \"\(httpMethod)\" which should be POST"
            return Refusal(httpStatus: 405, status: GRPCStatus(code: GRPCStatus.internal, message: message))
        }
        return nil
    }

    /// The error response for a request with an unsupported `grpc-encoding`, or nil. It is checked after the gRPC
    /// method has been resolved.
    var encodingRefusal: Refusal? {
        guard let unknownEncoding else { return nil }
        return Refusal(
            status: GRPCStatus(
                code: GRPCStatus.unimplemented,
                message: "grpc: Decompressor is not installed for grpc-encoding \"\(unknownEncoding)\""))
    }
}

/// The headers that a service may read, numbered for ``RequestHead/metadata``.
enum MetadataField: UInt8 {
    case token = 1
    case authorization, hasLeader, clientAPIVersion, gatewayAccept, maxStaleness, traceParent
}

extension CallMetadata {
    /// Decodes the headers that ``RequestHead/addMetadata(_:_:)`` has encoded.
    convenience init(encoded: [UInt8]) {
        var token: String?
        var authorization: String?
        var requiresLeader: Bool?
        var clientAPIVersion: [UInt8]?
        var throughGateway = false
        var maxStaleness: [UInt8]?
        var traceParent: String?
        var rest = encoded[...]
        while let field = rest.popFirst() {
            let count = Int(UInt32(bigEndianBytes: rest.prefix(4)))
            let value = rest.dropFirst(4).prefix(count)
            rest = rest.dropFirst(4 + count)
            switch MetadataField(rawValue: field) {
            case .token: token = token ?? String(decoding: value, as: UTF8.self)
            case .authorization: authorization = authorization ?? String(decoding: value, as: UTF8.self)
            case .hasLeader: requiresLeader = requiresLeader ?? value.elementsEqual("true".utf8)
            case .clientAPIVersion: clientAPIVersion = clientAPIVersion ?? Array(value)
            case .gatewayAccept: throughGateway = true
            case .maxStaleness: maxStaleness = maxStaleness ?? Array(value)
            case .traceParent: traceParent = traceParent ?? String(decoding: value, as: UTF8.self)
            case nil: preconditionFailure("unnumbered metadata field \(field)")
            }
        }
        self.init(
            token: token, authorization: authorization, requiresLeader: requiresLeader ?? false,
            clientAPIVersion: clientAPIVersion, throughGateway: throughGateway, maxStaleness: maxStaleness,
            traceParent: traceParent)
    }
}
