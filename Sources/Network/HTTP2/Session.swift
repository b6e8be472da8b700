internal import Base
internal import CMartletNGHTTP2
internal import NIOCore
internal import NIOHTTP1

/// Wraps one nghttp2 session, server or client, and the C calls into it. Its events arrive through the callbacks in
/// `ServerCallbacks.swift` and `ClientCallbacks.swift`.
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
    /// The buffer that ``fill(_:limit:)`` is filling. nghttp2's `send_data` callback appends DATA frames to it.
    var output = ByteBuffer()
    private var outputLimit: Int = 0

    /// The return value for nghttp2's `send_data` callback, which pauses nghttp2 once `output` is full. Otherwise
    /// nghttp2 would keep writing DATA frames until the flow-control windows are used up.
    var resultOfBody: Int32 { output.readableBytes < outputLimit ? 0 : NGHTTP2_ERR_PAUSE.rawValue }

    /// Creates a session. Its callbacks have no receiver until ``report(to:)`` is called.
    /// - Throws: when nghttp2 runs out of memory.
    init(role: Role) throws(HTTP2Error) {
        // SAFETY: the callbacks and options are freed before `init` returns, and the session in `deinit`.
        var callbacks: OpaquePointer?
        try Self.check(nghttp2_session_callbacks_new(&callbacks))
        defer { nghttp2_session_callbacks_del(callbacks) }
        var option: OpaquePointer?
        try Self.check(nghttp2_option_new(&option))
        defer { nghttp2_option_del(option) }
        // Without this option nghttp2 keeps closed streams for its priority tree, up to the stream limit of 2^32 − 1.
        nghttp2_option_set_no_closed_streams(option, 1)
        // Update flow-control windows explicitly, so that a paused streaming call can keep its window closed.
        nghttp2_option_set_no_auto_window_update(option, 1)
        var session: OpaquePointer?
        let result: Int32
        switch role {
        case .server:
            // Turn off nghttp2's HTTP validation, because it resets calls that Go's servers accept. For example, etcd's
            // clients send a Unix socket's path as the host, and a call may have no host. The connection validates the
            // headers instead.
            nghttp2_option_set_no_http_messaging(option, 1)
            // Lift nghttp2's rate limit on stream resets. `ServerConnection` applies its own limit, and names the
            // reason in its GOAWAY.
            nghttp2_option_set_stream_reset_rate_limit(option, 1 << 40, 1 << 30)
            // Lift nghttp2's rate limit on suspicious frames ("glitches"), because `ServerConnection` counts such
            // frames itself. nghttp2 1.67 would also count the DATA frames that are in flight for a refused request.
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

    /// Sets the connection that the callbacks report to: a `ServerConnection` or a `ClientConnection`, to match the
    /// session's role.
    func report(to connection: AnyObject) {
        // SAFETY: the connection is not retained, but it owns the session and so outlives it. Only the callbacks
        // dereference the pointer, and they run inside calls that the connection makes.
        nghttp2_session_set_user_data(pointer, Unmanaged.passUnretained(connection).toOpaque())
    }

    // MARK: Bytes

    /// Processes bytes received from the socket. nghttp2's callbacks run before this returns.
    /// - Throws: when the connection has failed. Mere protocol errors are answered with GOAWAY instead.
    func receive(_ buffer: ByteBuffer) throws(HTTP2Error) {
        // SAFETY: nghttp2 reads the bytes before it returns and keeps no pointer to them.
        let result = buffer.withUnsafeReadableBytes { bytes in
            nghttp2_session_mem_recv(pointer, bytes.bindMemory(to: UInt8.self).baseAddress, bytes.count)
        }
        if result < 0 { try Self.check(Int32(result)) }
    }

    /// The kinds of frames that may still be unsent after ``fill(_:limit:)``. `bodies` means only DATA frames, which
    /// nghttp2 sends after all other frames.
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

    /// Whether the session is over: a GOAWAY was sent or received, and no stream is open.
    var isFinished: Bool { nghttp2_session_want_read(pointer) == 0 && nghttp2_session_want_write(pointer) == 0 }

    // MARK: Streams

    /// Returns the stream's index in its connection's array of calls, as stored by ``setSlot(_:of:)``. Returns nil if
    /// the stream is closed or has no index.
    func slot(of stream: StreamID) -> Int? {
        // SAFETY: the pointer only stores the slot number plus one, and is never dereferenced.
        guard let mark = nghttp2_session_get_stream_user_data(pointer, stream) else { return nil }
        return Int(bitPattern: mark) - 1
    }

    func setSlot(_ slot: Int, of stream: StreamID) {
        // SAFETY: the pointer only stores the slot number plus one, and is never dereferenced.
        nghttp2_session_set_stream_user_data(pointer, stream, UnsafeMutableRawPointer(bitPattern: slot + 1))
    }

    /// The other side's SETTINGS_MAX_CONCURRENT_STREAMS. nghttp2 queues the requests that exceed this limit.
    var remoteStreamLimit: Int {
        Int(nghttp2_session_get_remote_settings(pointer, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS))
    }

    /// The highest stream ID that a callback has reported.
    var lastProcessedStream: StreamID { nghttp2_session_get_last_proc_stream_id(pointer) }

    /// Submits a successful gRPC response: its headers, its body and its trailers. The body is read later from the call
    /// at index `slot` of the connection's array.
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

    /// Submits the headers of a plain HTTP response. The body is read later from the call at index `slot` of the
    /// connection's array.
    func submitResponse(_ stream: StreamID, slot: Int, status: HTTPResponseStatus, _ headers: HTTPHeaders) -> Bool {
        var provider = nghttp2_data_provider()
        provider.source.fd = Int32(truncatingIfNeeded: slot)
        provider.read_callback = readServerBody
        var fields = [(Array(":status".utf8), Array("\(status.code)".utf8))]
        for (name, value) in headers { fields.append((Array(name.lowercased().utf8), Array(value.utf8))) }
        return Self.withFields(fields) { nghttp2_submit_response(pointer, stream, $0, $1, &provider) } == 0
    }

    /// Lets the stream's DATA frames alternate with those of other streams (RFC 9218's `incremental`). By default
    /// nghttp2 finishes the oldest response first.
    func interleave(_ stream: StreamID) {
        var priority = nghttp2_extpri(urgency: UInt32(NGHTTP2_EXTPRI_DEFAULT_URGENCY), inc: 1)
        nghttp2_session_change_extpri_stream_priority(pointer, stream, &priority, 1)
    }

    /// Tells nghttp2 that there is more to send on a stream whose body had run out of data.
    func resumeBody(_ stream: StreamID) { nghttp2_session_resume_data(pointer, stream) }

    /// Submits the trailers with a call's gRPC status. Called while nghttp2 reads the last piece of the response's
    /// body.
    static func submitTrailers(_ session: OpaquePointer?, _ stream: StreamID, _ status: GRPCStatus) -> Bool {
        // SAFETY: the session is the one that called back, so it is alive; nghttp2 copies the fields.
        if status.code == GRPCStatus.ok { return submitSuccessTrailers(session, stream) }
        var fields = [(Array("grpc-status".utf8), Array("\(status.code)".utf8))]
        if !status.message.isEmpty {
            fields.append((Array("grpc-message".utf8), PercentEncoding.encode(status.message)))
        }
        return withFields(fields) { nghttp2_submit_trailer(session, stream, $0, $1) } == 0
    }

    /// Submits the trailers with a call's gRPC status now, in place of the unsent rest of the response's body.
    func submitTrailers(_ stream: StreamID, _ status: GRPCStatus) { _ = Self.submitTrailers(pointer, stream, status) }

    /// Whether the flow-control window of the whole connection allows this side to send data.
    var hasSendWindow: Bool { nghttp2_session_get_remote_window_size(pointer) > 0 }

    private static func submitSuccessTrailers(_ session: OpaquePointer?, _ stream: StreamID) -> Bool {
        // SAFETY: the caller passes a live session; nghttp2 copies the field, whose name and value are static.
        var trailer = field("grpc-status", "0")
        return nghttp2_submit_trailer(session, stream, &trailer, 1) == 0
    }

    /// Submits gRPC's Trailers-Only response: one header block that has the status and ends the stream.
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

    /// Submits a request. Its body is read later from the call at index `slot` of the connection's array.
    /// - Returns: the stream, or nil when the connection accepts no more.
    func submitRequest(_ fields: [([UInt8], [UInt8])], slot: Int) -> StreamID? {
        var provider = nghttp2_data_provider()
        provider.source.fd = Int32(truncatingIfNeeded: slot)
        provider.read_callback = readClientBody
        // SAFETY: the pointer only stores the slot number plus one, and is never dereferenced.
        let mark = UnsafeMutableRawPointer(bitPattern: slot + 1)
        let stream = Self.withFields(fields) { nghttp2_submit_request(pointer, nil, $0, $1, &provider, mark) }
        return stream > 0 ? stream : nil
    }

    /// Reopens the other side's flow-control windows by the size of a DATA frame.
    /// - Parameter stream: the stream whose window opens as well as the connection's; nil for the connection's alone.
    func consume(_ count: Int, of stream: StreamID?) {
        // Ignore the result. The only failure is a lack of memory, which the next call into nghttp2 reports.
        if let stream {
            _ = nghttp2_session_consume(pointer, stream, count)
        } else {
            _ = nghttp2_session_consume_connection(pointer, count)
        }
    }

    /// Reopens the flow-control window of one stream, for bytes that ``consume(_:of:)`` returned only to the
    /// connection's window.
    func consumeWithheld(_ count: Int, of stream: StreamID) {
        _ = nghttp2_session_consume_stream(pointer, stream, count)
    }

    /// Sends a WINDOW_UPDATE that lets the other side send `count` more bytes on a stream.
    func widenWindow(of stream: StreamID, by count: Int32) {
        _ = nghttp2_submit_window_update(pointer, UInt8(NGHTTP2_FLAG_NONE.rawValue), stream, count)
    }

    /// Submits a RST_STREAM frame. `error` is a code of RFC 9113 section 7.
    func submitReset(_ stream: StreamID, error: UInt32) {
        nghttp2_submit_rst_stream(pointer, UInt8(NGHTTP2_FLAG_NONE.rawValue), stream, error)
    }

    // MARK: The connection

    /// Submits a SETTINGS frame with pairs of identifier and value. `window` is the new size of the connection's
    /// window, or nil to leave it unchanged.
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

    /// Submits a GOAWAY that announces the shutdown, but still accepts streams up to 2^31 − 1.
    func submitShutdownNotice() { nghttp2_submit_shutdown_notice(pointer) }

    /// Submits a GOAWAY that refuses all streams above ``lastProcessedStream``.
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
        // Copy all names and values into one buffer, because nghttp2 needs pointers to all of them at once.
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

/// The HTTP/2 error codes (RFC 9113 section 7) that this module sends.
enum ErrorCode {
    static let noError: UInt32 = 0
    static let refusedStream: UInt32 = 7
    static let cancel: UInt32 = 8
    static let enhanceYourCalm: UInt32 = 11
}

/// The identifiers of HTTP/2 settings, from RFC 9113 section 6.5.2.
enum Setting {
    static let enablePush: UInt32 = 2
    static let maxConcurrentStreams: UInt32 = 3
    static let initialWindowSize: UInt32 = 4
    static let maxHeaderListSize: UInt32 = 6
    /// SETTINGS_NO_RFC7540_PRIORITIES, from RFC 9218 section 2.1.
    static let noRFC7540Priorities: UInt32 = 9
}
