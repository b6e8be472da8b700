/// Collects the status of a call from the headers and trailers of its response. Pass it every field, and then read
/// ``status``. If that is nil, ``httpFailure`` or ``GRPCStatus/reset(_:)`` says why the server has sent none.
public struct ResponseHeaders: Sendable {
    @usableFromInline var httpStatus: UInt16?
    @usableFromInline var hasGRPCContent: Bool = false
    @usableFromInline var code: UInt8?
    @usableFromInline var message: [UInt8] = []

    /// Creates a value that has seen no field.
    @inlinable public init() {}

    /// Records a field of the headers or the trailers. Fields that say nothing about the status are ignored.
    @inlinable public mutating func receive(name: some Collection<UInt8>, value: some Collection<UInt8>) {
        switch name.count {
        case 7 where name.elementsEqual(":status".utf8):
            httpStatus = Self.number(value).flatMap { UInt16(exactly: $0) } ?? 0
        case 12 where name.elementsEqual("content-type".utf8):
            hasGRPCContent = value.starts(with: "application/grpc".utf8)
        case 11 where name.elementsEqual("grpc-status".utf8):
            // An invalid code counts as "unknown", as in grpc-go.
            code = Self.number(value).flatMap { UInt8(exactly: $0) } ?? GRPCStatus.unknown
        case 12 where name.elementsEqual("grpc-message".utf8):
            message = Array(value)
        default:
            break
        }
    }

    /// Returns the value of one to eight decimal digits, or nil for any other text.
    @inlinable static func number(_ text: some Collection<UInt8>) -> Int? {
        guard (1...8).contains(text.count) else { return nil }
        var number: Int = 0
        for byte in text {
            guard byte >= UInt8(ascii: "0"), byte <= UInt8(ascii: "9") else { return nil }
            number = number * 10 + Int(byte - UInt8(ascii: "0"))
        }
        return number
    }

    /// The status in the field `grpc-status`, or nil if there was none. A response that is not gRPC has no successful
    /// status.
    public var status: GRPCStatus? {
        guard let code else { return nil }
        guard code == GRPCStatus.ok else { return GRPCStatus(code: code, message: PercentEncoding.decode(message)) }
        return httpFailure == nil ? .success : nil
    }

    /// Whether the fields so far are those of an interim response, such as 100 Continue, which the real one follows.
    public var isInterim: Bool { httpStatus.map { (100..<200).contains($0) } ?? false }

    /// The status for a response that is not gRPC, such as the error page of a proxy; nil for any other response. The
    /// codes are those of <https://github.com/grpc/grpc/blob/master/doc/http-grpc-status-mapping.md>.
    public var httpFailure: GRPCStatus? {
        guard let httpStatus, httpStatus != 200 || !hasGRPCContent else { return nil }
        let code: UInt8 =
            switch httpStatus {
            case 400: GRPCStatus.internal
            case 401: GRPCStatus.unauthenticated
            case 403: GRPCStatus.permissionDenied
            case 404: GRPCStatus.unimplemented
            case 429, 502, 503, 504: GRPCStatus.unavailable
            default: GRPCStatus.unknown
            }
        let text: String =
            httpStatus == 200
            ? "the content type of the response is not application/grpc"
            : "unexpected HTTP status code received from server: \(httpStatus)"
        return GRPCStatus(code: code, message: text)
    }
}

extension GRPCStatus {
    /// Returns the status of a call whose stream was reset, as gRPC's description of HTTP/2 maps it.
    /// - Parameter error: the code of the RST_STREAM frame, from RFC 9113 section 7.
    package static func reset(_ error: UInt32) -> GRPCStatus {
        let code: UInt8 =
            switch error {
            case 7: unavailable  // REFUSED_STREAM
            case 8: cancelled  // CANCEL
            case 11: resourceExhausted  // ENHANCE_YOUR_CALM
            case 12: permissionDenied  // INADEQUATE_SECURITY
            default: `internal`
            }
        return GRPCStatus(code: code, message: "stream terminated by RST_STREAM with error code: \(error)")
    }
}
