internal import Base
internal import CMartletNGHTTP2
internal import NIOCore
internal import NIOHTTP1

/// The C boundary: one nghttp2 session, server or client. Its events arrive through the callbacks that it was created
/// with (`ServerCallbacks.swift`, `ClientCallbacks.swift`).
///
/// Owned by one connection, used on its event loop only. Nothing here may be called from within a callback except the
/// `submit…` and `slot` functions.
final class Session {
    enum Role {
        case server
        case client
    }

    // SAFETY: made in `init`, freed in `deinit`, used on the event loop of the one connection that owns the session.
    private let pointer: OpaquePointer
    /// The output buffer of ``fill(_:limit:)``, to which the callback for bodies appends.
    var output = ByteBuffer()
    private var outputLimit: Int = 0

    /// What that callback returns. Unless it is paused, nghttp2 goes on with bodies until the windows are used up.
    var resultOfBody: Int32 { output.readableBytes < outputLimit ? 0 : NGHTTP2_ERR_PAUSE.rawValue }

    /// A session whose callbacks have no receiver until ``report(to:)``.
    /// - Throws: when nghttp2 finds no memory.
    init(role: Role) throws(HTTP2Error) {
        // SAFETY: what is made here is freed here, but for the session itself.
        var callbacks: OpaquePointer?
        try Self.check(nghttp2_session_callbacks_new(&callbacks))
        defer { nghttp2_session_callbacks_del(callbacks) }
        var option: OpaquePointer?
        try Self.check(nghttp2_option_new(&option))
        defer { nghttp2_option_del(option) }
        // Closed streams would be kept for the priority tree, as many as may be open: 2^32 − 1.
        nghttp2_option_set_no_closed_streams(option, 1)
        // A streaming call that wants no more messages keeps the other side's window closed.
        nghttp2_option_set_no_auto_window_update(option, 1)
        var session: OpaquePointer?
        let result: Int32
        switch role {
        case .server:
            // It would reset calls that Go's servers accept: without a host, or with the path of a Unix socket as the
            // host, which etcd's clients send. The connection validates the headers instead.
            nghttp2_option_set_no_http_messaging(option, 1)
            // Resets are counted by the connection, which names the reason when it ends.
            nghttp2_option_set_stream_reset_rate_limit(option, 1 << 40, 1 << 30)
            // Likewise. nghttp2 1.67 also counts the DATA frames that are in flight for a refused request.
            martlet_nghttp2_set_glitch_rate_limit(option, 1 << 40, 1 << 30)
            martlet_nghttp2_set_max_continuations(option, LongHeaderFilter.frameLimit)
            registerServerCallbacks(callbacks)
            result = nghttp2_session_server_new2(&session, callbacks, nil, option)
        case .client:
            registerClientCallbacks(callbacks)
            result = nghttp2_session_client_new2(&session, callbacks, nil, option)
        }
        try Self.check(result)
        guard let session else { throw .nghttp2(code: result, reason: "no session") }
        pointer = session
    }

    deinit { nghttp2_session_del(pointer) }

    /// Which connection the callbacks report to: a `ServerConnection` or a `ClientConnection`, as the role says.
    func report(to connection: AnyObject) {
        // SAFETY: not retained: the connection owns the session, so it outlives it. Only the callbacks follow the
        // pointer, and they run inside calls of the connection.
        nghttp2_session_set_user_data(pointer, Unmanaged.passUnretained(connection).toOpaque())
    }

    // MARK: Bytes

    /// Processes bytes received from the socket. The callbacks run inside.
    /// - Throws: when the connection has failed; mere protocol errors are answered with GOAWAY instead.
    func receive(_ buffer: ByteBuffer) throws(HTTP2Error) {
        // SAFETY: nghttp2 reads the bytes before it returns and keeps no pointer to them.
        let result = buffer.withUnsafeReadableBytes { bytes in
            nghttp2_session_mem_recv(pointer, bytes.bindMemory(to: UInt8.self).baseAddress, bytes.count)
        }
        if result < 0 { try Self.check(Int32(result)) }
    }

    /// What may still wait to be sent. nghttp2 sends bodies only when no other frame waits.
    enum Unsent { case nothing, bodies, anyFrames }

    /// Appends pending output to `buffer`, until it holds `limit` bytes or a little more.
    /// - Throws: when the connection has failed.
    func fill(_ buffer: inout ByteBuffer, limit: Int) throws(HTTP2Error) -> Unsent {
        swap(&output, &buffer)
        defer { swap(&output, &buffer) }
        outputLimit = limit
        while output.readableBytes < limit {
            var chunk: UnsafePointer<UInt8>?
            let count = nghttp2_session_mem_send(pointer, &chunk)
            if count < 0 { try Self.check(Int32(count)) }
            guard count > 0 else { return output.readableBytes < limit ? .nothing : .bodies }
            // SAFETY: `chunk` points at `count` bytes that stay until the next call into the session.
            output.writeBytes(UnsafeBufferPointer(start: chunk, count: count))
        }
        return .anyFrames
    }

    /// The session is over: a GOAWAY was sent or received, and no stream is open.
    var isFinished: Bool { nghttp2_session_want_read(pointer) == 0 && nghttp2_session_want_write(pointer) == 0 }

    // MARK: Streams

    /// The number that ``setSlot(_:of:)`` gave the stream; nil when the stream is closed or never got one.
    func slot(of stream: StreamID) -> Int? {
        // SAFETY: the number itself, plus one, stands in the pointer; it is never followed.
        guard let mark = nghttp2_session_get_stream_user_data(pointer, stream) else { return nil }
        return Int(bitPattern: mark) - 1
    }

    func setSlot(_ slot: Int, of stream: StreamID) {
        // SAFETY: see `slot(of:)`.
        nghttp2_session_set_stream_user_data(pointer, stream, UnsafeMutableRawPointer(bitPattern: slot + 1))
    }

    /// The other side's SETTINGS_MAX_CONCURRENT_STREAMS. nghttp2 holds further requests back.
    var remoteStreamLimit: Int {
        Int(nghttp2_session_get_remote_settings(pointer, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS))
    }

    /// The highest stream that a callback has reported.
    var lastProcessedStream: StreamID { nghttp2_session_get_last_proc_stream_id(pointer) }

    /// Submits the headers of a successful response, the body in `slot`, and the trailers.
    func submitResponse(_ stream: StreamID, slot: Int, isGzip: Bool) -> Bool {
        var provider = nghttp2_data_provider()
        provider.source.fd = Int32(truncatingIfNeeded: slot)
        provider.read_callback = readServerBody
        var headers = (
            Self.field(":status", "200"), Self.field("content-type", "application/grpc"),
            Self.field("grpc-encoding", "gzip")
        )
        // SAFETY: a tuple of equal types is laid out like an array; nghttp2 copies the array, and the
        // names and values are static.
        return withUnsafePointer(to: &headers) { tuple in
            tuple.withMemoryRebound(to: nghttp2_nv.self, capacity: 3) {
                nghttp2_submit_response(pointer, stream, $0, isGzip ? 3 : 2, &provider)
            } == 0
        }
    }

    /// Submits the headers of a response that is not gRPC's, and the body in `slot`.
    func submitResponse(_ stream: StreamID, slot: Int, status: HTTPResponseStatus, _ headers: HTTPHeaders) -> Bool {
        var provider = nghttp2_data_provider()
        provider.source.fd = Int32(truncatingIfNeeded: slot)
        provider.read_callback = readServerBody
        var fields = [(Array(":status".utf8), Array("\(status.code)".utf8))]
        for (name, value) in headers { fields.append((Array(name.lowercased().utf8), Array(value.utf8))) }
        return Self.withFields(fields) { nghttp2_submit_response(pointer, stream, $0, $1, &provider) } == 0
    }

    /// Lets the stream's body share the connection with others, frame by frame (RFC 9218's `incremental`). By default
    /// nghttp2 sends the oldest response to its end.
    func interleave(_ stream: StreamID) {
        var priority = nghttp2_extpri(urgency: UInt32(NGHTTP2_EXTPRI_DEFAULT_URGENCY), inc: 1)
        nghttp2_session_change_extpri_stream_priority(pointer, stream, &priority, 1)
    }

    /// Resumes a body that had nothing to send when nghttp2 last read from it.
    func resumeBody(_ stream: StreamID) { nghttp2_session_resume_data(pointer, stream) }

    /// Submits the status after a body. Called while nghttp2 reads the last piece of that body.
    static func submitTrailers(_ session: OpaquePointer?, _ stream: StreamID, _ status: GRPCStatus) -> Bool {
        // SAFETY: the session is the one that called back, so it is alive; nghttp2 copies the fields.
        if status.code == GRPCStatus.ok { return submitSuccessTrailers(session, stream) }
        var fields = [(Array("grpc-status".utf8), Array("\(status.code)".utf8))]
        if !status.message.isEmpty {
            fields.append((Array("grpc-message".utf8), PercentEncoding.encode(status.message)))
        }
        return withFields(fields) { nghttp2_submit_trailer(session, stream, $0, $1) } == 0
    }

    /// Submits the status in place of the rest of a body.
    func submitTrailers(_ stream: StreamID, _ status: GRPCStatus) { _ = Self.submitTrailers(pointer, stream, status) }

    /// Whether the other side's window for the whole connection is open.
    var hasSendWindow: Bool { nghttp2_session_get_remote_window_size(pointer) > 0 }

    private static func submitSuccessTrailers(_ session: OpaquePointer?, _ stream: StreamID) -> Bool {
        // SAFETY: see `submitTrailers`.
        var trailer = field("grpc-status", "0")
        return nghttp2_submit_trailer(session, stream, &trailer, 1) == 0
    }

    /// Submits a response without a message: headers and trailers in one, which end the stream.
    func submitTrailersOnly(_ stream: StreamID, httpStatus: UInt16, status: GRPCStatus) -> Bool {
        var fields = [
            (Array(":status".utf8), Array("\(httpStatus)".utf8)),
            (Array("content-type".utf8), Array("application/grpc".utf8)),
            (Array("grpc-status".utf8), Array("\(status.code)".utf8)),
        ]
        if !status.message.isEmpty {
            fields.append((Array("grpc-message".utf8), PercentEncoding.encode(status.message)))
        }
        return Self.withFields(fields) { nghttp2_submit_response(pointer, stream, $0, $1, nil) } == 0
    }

    /// Submits a request with its body in `slot`.
    /// - Returns: the stream, or nil when the connection accepts no more.
    func submitRequest(_ fields: [([UInt8], [UInt8])], slot: Int) -> StreamID? {
        var provider = nghttp2_data_provider()
        provider.source.fd = Int32(truncatingIfNeeded: slot)
        provider.read_callback = readClientBody
        // SAFETY: see `slot(of:)`.
        let mark = UnsafeMutableRawPointer(bitPattern: slot + 1)
        let stream = Self.withFields(fields) { nghttp2_submit_request(pointer, nil, $0, $1, &provider, mark) }
        return stream > 0 ? stream : nil
    }

    /// Reopens the other side's flow-control windows by the size of a DATA frame.
    /// - Parameter stream: the stream whose window opens as well as the connection's; nil for the connection's alone.
    func consume(_ count: Int, of stream: StreamID?) {
        // A failure is lack of memory, which the next call into the session reports.
        if let stream {
            _ = nghttp2_session_consume(pointer, stream, count)
        } else {
            _ = nghttp2_session_consume_connection(pointer, count)
        }
    }

    /// Reopens the window of one stream, for bytes that ``consume(_:of:)`` counted without a stream.
    func consumeWithheld(_ count: Int, of stream: StreamID) {
        _ = nghttp2_session_consume_stream(pointer, stream, count)
    }

    /// Lets the other side send `count` bytes more on a stream.
    func widenWindow(of stream: StreamID, by count: Int32) {
        _ = nghttp2_submit_window_update(pointer, UInt8(NGHTTP2_FLAG_NONE.rawValue), stream, count)
    }

    /// `error` is a code of RFC 9113 section 7.
    func submitReset(_ stream: StreamID, error: UInt32) {
        nghttp2_submit_rst_stream(pointer, UInt8(NGHTTP2_FLAG_NONE.rawValue), stream, error)
    }

    // MARK: The connection

    /// `settings` are pairs of identifier and value; `window` is the connection's, if it is to change.
    func submitSettings(_ settings: [(UInt32, UInt32)], window: Int32? = nil) throws(HTTP2Error) {
        let entries = settings.map { nghttp2_settings_entry(settings_id: Int32($0.0), value: $0.1) }
        try Self.check(nghttp2_submit_settings(pointer, UInt8(NGHTTP2_FLAG_NONE.rawValue), entries, entries.count))
        guard let window else { return }
        try Self.check(
            nghttp2_session_set_local_window_size(pointer, UInt8(NGHTTP2_FLAG_NONE.rawValue), 0, window))
    }

    func submitPing(_ payload: UInt64) {
        let bytes = payload.bigEndianBytes
        nghttp2_submit_ping(pointer, UInt8(NGHTTP2_FLAG_NONE.rawValue), bytes)
    }

    /// Announces that the connection will end: streams up to 2^31 − 1 are still taken.
    func submitShutdownNotice() { nghttp2_submit_shutdown_notice(pointer) }

    /// Streams above the last one reported are no longer taken.
    func submitGoAway(error: UInt32, debug: String) {
        let text = Array(debug.utf8)
        nghttp2_submit_goaway(
            pointer, UInt8(NGHTTP2_FLAG_NONE.rawValue), lastProcessedStream, error, text, text.count)
    }

    // MARK: Fields

    /// A header field whose bytes live as long as the program.
    private static func field(_ name: StaticString, _ value: StaticString) -> nghttp2_nv {
        // SAFETY: the bytes of a static string are immutable and never freed; nghttp2 only reads them.
        nghttp2_nv(
            name: UnsafeMutablePointer(mutating: name.utf8Start),
            value: UnsafeMutablePointer(mutating: value.utf8Start),
            namelen: name.utf8CodeUnitCount, valuelen: value.utf8CodeUnitCount,
            flags: UInt8(NGHTTP2_NV_FLAG_NO_COPY_NAME.rawValue | NGHTTP2_NV_FLAG_NO_COPY_VALUE.rawValue))
    }

    private static func withFields<R>(
        _ fields: [([UInt8], [UInt8])], _ body: (UnsafePointer<nghttp2_nv>?, Int) -> R
    ) -> R {
        // One buffer for all names and values, because nghttp2 takes them all at once.
        var bytes: [UInt8] = []
        for (name, value) in fields {
            bytes += name
            bytes += value
        }
        // SAFETY: the fields point into `bytes`, which stays in place during `body`; nghttp2 copies them (no NO_COPY
        // flag) and does not write to them.
        return bytes.withUnsafeMutableBufferPointer { storage in
            var list: [nghttp2_nv] = []
            var offset = 0
            for (name, value) in fields {
                list.append(
                    nghttp2_nv(
                        name: storage.baseAddress.map { $0 + offset },
                        value: storage.baseAddress.map { $0 + offset + name.count },
                        namelen: name.count, valuelen: value.count, flags: UInt8(NGHTTP2_NV_FLAG_NONE.rawValue)))
                offset += name.count + value.count
            }
            return list.withUnsafeBufferPointer { body($0.baseAddress, $0.count) }
        }
    }

    private static func check(_ result: Int32) throws(HTTP2Error) {
        // SAFETY: nghttp2_strerror returns a static, terminated string.
        guard result < 0 else { return }
        throw .nghttp2(code: result, reason: String(cString: nghttp2_strerror(result)))
    }
}

/// Error codes of RFC 9113 section 7 that we send.
enum ErrorCode {
    static let noError: UInt32 = 0
    static let refusedStream: UInt32 = 7
    static let cancel: UInt32 = 8
    static let enhanceYourCalm: UInt32 = 11
}

/// Identifiers of RFC 9113 section 6.5.2.
enum Setting {
    static let enablePush: UInt32 = 2
    static let maxConcurrentStreams: UInt32 = 3
    static let initialWindowSize: UInt32 = 4
    static let maxHeaderListSize: UInt32 = 6
    /// RFC 9218 section 2.1.
    static let noRFC7540Priorities: UInt32 = 9
}
