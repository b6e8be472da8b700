internal import NIOCore
internal import NIOHTTP1

/// Writes the response to one request, for any version of HTTP. Used on its event loop only.
///
/// A response is sent by ``respond(_:_:_:)`` alone, or by ``begin(_:_:)``, any number of ``write(_:)`` and ``end()``.
/// Calls after the client has disconnected are ignored.
protocol HTTPResponseWriter: AnyObject {
    /// Whether more can be written; if not, the caller must wait.
    var isWritable: Bool { get }
    /// The client's connection; nil once the client has gone.
    var channel: (any Channel)? { get }

    /// Sends a whole response.
    func respond(_ status: HTTPResponseStatus, _ headers: HTTPHeaders, _ body: ByteBuffer)

    /// Begins a response whose length is not known.
    func begin(_ status: HTTPResponseStatus, _ headers: HTTPHeaders)
    func write(_ piece: ByteBuffer)
    /// Sends what has been written.
    func flush()
    func end()

    /// Ends a response that cannot be completed, so that the client notices.
    func abort()

    /// Holds the rest of the request back until ``resumeReading()``. Data that has already been read may still arrive.
    func pauseReading()
    func resumeReading()
}
