internal import NIOCore
internal import NIOHTTP1

/// Decodes HTTP/1 requests as Go's server does. It replaces NIO's decoder for two reasons. NIO refuses lines that end
/// without a carriage return. It also reads nothing after a request to upgrade the protocol, even if the upgrade is
/// declined.
final class HTTP1RequestDecoder: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = HTTPServerRequestPart

    /// The maximum size in bytes of a request's head, or of its trailers.
    private static let headLimit: Int = 80 << 10

    /// The maximum length in bytes of the line with a chunk's size and extensions.
    private static let chunkLineLimit: Int = 4096

    private enum State {
        case requestLine
        case fields
        case body(left: Int)
        case chunkSize
        case chunk(left: Int)
        case chunkEnd
        case trailers
        /// The connection has switched to another protocol, whose handlers get the next bytes.
        case switched
        case failed
    }

    private let switchesProtocol: (HTTPRequestHead) -> Bool
    private var state: State = .requestLine
    private var buffer: ByteBuffer = ByteBuffer()
    /// The number of bytes at the start of `buffer` that are known to hold no line feed.
    private var searched: Int = 0
    private var headBytes: Int = 0
    private var head: HTTPRequestHead = HTTPRequestHead(version: .http1_1, method: .GET, uri: "")
    private var fields: [(String, String)] = []
    private var isDecoding: Bool = false

    /// - Parameter switchesProtocol: returns whether the connection switches to another protocol after the given
    ///   request. It is called only for requests without a body.
    init(switchesProtocol: @escaping (HTTPRequestHead) -> Bool) { self.switchesProtocol = switchesProtocol }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .failed = state { return }
        let bytes: ByteBuffer = unwrapInboundIn(data)
        if buffer.readableBytes == 0 { buffer = bytes } else { buffer.writeImmutableBuffer(bytes) }
        guard !isDecoding else { return }
        isDecoding = true
        defer { isDecoding = false }
        do throws(HTTPParserError) {
            while try decodeNext(context) {}
        } catch {
            fail(error, context)
        }
        if buffer.readableBytes == 0 { buffer = ByteBuffer() } else { buffer.discardReadBytes() }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed {
            switch state {
            case .requestLine where buffer.readableBytes == 0, .switched, .failed: break
            default: fail(.invalidEOFState, context)
            }
        }
        context.fireUserInboundEventTriggered(event)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        guard case .switched = state, buffer.readableBytes > 0, context.channel.isActive else { return }
        context.fireChannelRead(NIOAny(buffer))
        context.fireChannelReadComplete()
    }

    private func fail(_ error: HTTPParserError, _ context: ChannelHandlerContext) {
        state = .failed
        buffer = ByteBuffer()
        context.fireErrorCaught(error)
    }

    /// Decodes the next line or the next piece of the body.
    /// - Returns: false when more bytes are needed.
    private func decodeNext(_ context: ChannelHandlerContext) throws(HTTPParserError) -> Bool {
        switch state {
        case .switched, .failed:
            guard buffer.readableBytes <= Self.headLimit else { throw .headerOverflow }
            return false
        case .body(let left), .chunk(let left):
            guard let piece = buffer.readSlice(length: min(left, buffer.readableBytes)), piece.readableBytes > 0 else {
                return false
            }
            let rest: Int = left - piece.readableBytes
            let isChunk: Bool = if case .chunk = state { true } else { false }
            state = !isChunk ? .body(left: rest) : rest > 0 ? .chunk(left: rest) : .chunkEnd
            context.fireChannelRead(wrapInboundOut(.body(piece)))
            if !isChunk, rest == 0 { endRequest(context) }
        case .requestLine, .fields, .chunkSize, .chunkEnd, .trailers:
            guard let line = try nextLine() else { return false }
            try take(line, context)
        }
        return true
    }

    /// Reads the next line, including its carriage return if it has one. Returns nil if the line is incomplete.
    private func nextLine() throws(HTTPParserError) -> ArraySlice<UInt8>? {
        let view: ByteBufferView = buffer.readableBytesView
        let end: Int? = view[(view.startIndex + searched)...].firstIndex(of: UInt8(ascii: "\n"))
        let count: Int = (end ?? view.endIndex) - view.startIndex
        guard headBytes + count <= Self.headLimit else { throw .headerOverflow }
        searched = end == nil ? count : 0
        guard end != nil else { return nil }
        headBytes += count + 1
        return buffer.readBytes(length: count + 1)?[..<count]
    }

    private func take(_ whole: ArraySlice<UInt8>, _ context: ChannelHandlerContext) throws(HTTPParserError) {
        let hasReturn: Bool = whole.last == UInt8(ascii: "\r")
        let line: ArraySlice<UInt8> = hasReturn ? whole.dropLast() : whole
        switch state {
        case .requestLine where line.isEmpty: break
        case .requestLine:
            head = try Self.requestLine(line)
            state = .fields
        case .fields where line.isEmpty: try beginBody(context)
        case .trailers where line.isEmpty: endRequest(context)
        case .fields, .trailers: try addField(line)
        case .chunkSize:
            // Parse the line with a chunk's size strictly. Otherwise a proxy in front of the server might end that line
            // elsewhere, and disagree with the server about where the next request begins.
            let digits: ArraySlice<UInt8> = Self.trimmed(line).prefix { $0 != UInt8(ascii: ";") }
            guard hasReturn, !line.contains(UInt8(ascii: "\r")), line.first.map(Self.isBlank) == false,
                whole.count < Self.chunkLineLimit, digits.count <= 16, let size = Self.number(digits, radix: 16)
            else { throw .invalidChunkSize }
            state = size > 0 ? .chunk(left: size) : .trailers
            headBytes = 0
        case .chunkEnd:
            guard hasReturn, line.isEmpty else { throw .invalidChunkSize }
            state = .chunkSize
        case .body, .chunk, .switched, .failed: preconditionFailure("a line in \(state)")
        }
    }

    private static func requestLine(_ line: ArraySlice<UInt8>) throws(HTTPParserError) -> HTTPRequestHead {
        let parts: [ArraySlice<UInt8>] = line.split(separator: UInt8(ascii: " "), omittingEmptySubsequences: false)
        guard parts.count == 3, isToken(parts[0]) else { throw .invalidMethod }
        guard !parts[1].isEmpty, parts[1].allSatisfy({ $0 > 0x20 && $0 != 0x7f }) else { throw .invalidURL }
        let version: String = text(parts[2])
        guard version.utf8.count == 8, version.hasPrefix("HTTP/1."), let minor = parts[2].last,
            minor &- UInt8(ascii: "0") < 10
        else { throw .invalidVersion }
        return HTTPRequestHead(
            version: minor == UInt8(ascii: "0") ? .http1_0 : .http1_1, method: HTTPMethod(rawValue: text(parts[0])),
            uri: text(parts[1]))
    }

    private func addField(_ line: ArraySlice<UInt8>) throws(HTTPParserError) {
        guard line.allSatisfy({ $0 >= 0x20 && $0 != 0x7f || $0 == 9 }) else { throw .invalidHeaderToken }
        if line.first.map(Self.isBlank) == true, !fields.isEmpty {
            fields[fields.count - 1].1 += " " + Self.text(Self.trimmed(line))
            return
        }
        guard let colon = line.firstIndex(of: UInt8(ascii: ":")), Self.isToken(line[..<colon]) else {
            throw .invalidHeaderToken
        }
        fields.append((Self.text(line[..<colon]), Self.text(Self.trimmed(line[(colon + 1)...]))))
    }

    private func beginBody(_ context: ChannelHandlerContext) throws(HTTPParserError) {
        head.headers = HTTPHeaders(fields)
        fields = []
        let codings: [String] = head.version == .http1_0 ? [] : head.headers["Transfer-Encoding"]
        let lengths: [String] = head.headers["Content-Length"]
        guard head.headers["Host"].count <= 1 else { throw .invalidHeaderToken }
        // Compare bytes, not strings: Unicode case folding maps other letters to those of "chunked".
        guard codings.isEmpty || codings.count == 1 && codings[0].utf8.map({ $0 | 0x20 }).elementsEqual("chunked".utf8)
        else { throw .invalidHeaderToken }
        guard lengths.allSatisfy({ $0 == lengths[0] }),
            let length = lengths.isEmpty ? 0 : Self.number(lengths[0].utf8, radix: 10)
        else {
            throw .invalidContentLength
        }
        state = codings.isEmpty ? .body(left: length) : .chunkSize
        let request: HTTPRequestHead = head
        context.fireChannelRead(wrapInboundOut(.head(request)))
        if codings.isEmpty, length == 0 {
            endRequest(context, next: switchesProtocol(request) ? .switched : .requestLine)
        }
    }

    private func endRequest(_ context: ChannelHandlerContext, next: State = .requestLine) {
        state = next
        headBytes = 0
        fields = []
        head.headers = [:]
        context.fireChannelRead(wrapInboundOut(.end(nil)))
    }

    private static func text(_ bytes: some Collection<UInt8>) -> String { String(decoding: bytes, as: UTF8.self) }

    private static func isBlank(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 9 }

    private static func trimmed(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        var bytes: ArraySlice<UInt8> = bytes.drop(while: isBlank)
        while bytes.last.map(isBlank) == true { bytes = bytes.dropLast() }
        return bytes
    }

    /// Returns whether the bytes are a token as RFC 9110 section 5.6.2 defines it.
    private static func isToken(_ bytes: ArraySlice<UInt8>) -> Bool {
        !bytes.isEmpty && bytes.allSatisfy { isTokenByte[Int($0)] }
    }

    private static let isTokenByte: [Bool] = (UInt8(0)...255).map {
        $0 > 0x20 && $0 < 0x7f && !"\"(),/:;<=>?@[\\]{}".utf8.contains($0)
    }

    /// Parses an unsigned number. Unlike `Int.init`, it refuses a leading sign.
    private static func number(_ digits: some Collection<UInt8>, radix: Int) -> Int? {
        digits.first.map { $0 >= UInt8(ascii: "0") } == true ? Int(text(digits), radix: radix) : nil
    }
}
