internal import Base
package import MartletBackend
package import NIOCore
package import NIOPosix
internal import Synchronization

/// The destination of a database that is sent to another member. Called on the event loop.
package protocol DatabaseWriter: AnyObject {
    /// Whether the next piece of the database can be written now. The conforming type must call
    /// `DatabaseReadAhead.resume` when this becomes true.
    var isWritable: Bool { get }
    /// Sends the next piece of the database, and completes `done` when the piece's memory may be reused.
    func write(_ piece: ByteBuffer, done: EventLoopPromise<Void>)
    /// Called when the whole database has been written.
    func wroteAll()
    /// Called when reading the database has failed. No further calls follow.
    func readingFailed(_ error: any Error)
}

/// Reads a copy of the database for sending to a peer. A background thread reads the next piece while the socket sends
/// the previous one. Used on its event loop only.
///
/// A piece's memory is reused once the socket has accepted it, so at most a full socket buffer plus one piece is in
/// memory.
package final class DatabaseReadAhead {
    private let copy: BackendCopy
    private weak var writer: (any DatabaseWriter)?
    private let pace: Pace
    private let threads: NIOThreadPool
    private let eventLoop: any EventLoop
    /// The number of the database's bytes that have been passed on for sending.
    package private(set) var offset: Int64 = 0
    private var spare: [Piece] = []
    private var isReading = false
    private var isOver = false

    /// The rate limit for sending a database, as the size of its pieces and the delay before each piece.
    package struct Pace {
        /// The size of a piece, in bytes.
        package var pieceBytes: Int
        /// Returns the delay before a piece of the given size is sent. It is called once for each piece.
        package var wait: (Int) -> Duration

        package init(pieceBytes: Int, wait: @escaping (Int) -> Duration) {
            self.pieceBytes = pieceBytes
            self.wait = wait
        }
    }

    /// A reusable buffer for one piece of the database. A pool thread fills it, the socket sends it, and then it is
    /// free again.
    private final class Piece: Sendable {
        private let bytes = Mutex(ByteBuffer())

        /// Reads a piece into the buffer. If the buffer's storage is still in use, new storage is allocated.
        func fill(from copy: BackendCopy, at offset: Int64, count: Int) throws(BackendError) {
            try bytes.withLock { bytes throws(BackendError) in
                bytes.clear(minimumCapacity: count)
                try bytes.writeWithOutputRawSpan(minimumWritableBytes: count) { output throws(BackendError) in
                    try copy.read(at: offset, count: count, into: &output)
                }
            }
        }

        var content: ByteBuffer { bytes.withLock { $0 } }
    }

    /// - Parameter writer: the destination; not retained.
    package init(
        _ copy: BackendCopy, into writer: any DatabaseWriter, pace: Pace, threads: NIOThreadPool,
        eventLoop: any EventLoop
    ) {
        self.copy = copy
        self.writer = writer
        self.pace = pace
        self.threads = threads
        self.eventLoop = eventLoop
    }

    package var size: Int64 { copy.size }

    /// Reads the next piece of the database, if the destination can take it. Does nothing while an earlier piece is
    /// being read or waits for the rate limit, or after the end.
    package func resume() {
        guard !isReading, !isOver, let writer, writer.isWritable else { return }
        guard offset < size else {
            isOver = true
            return writer.wroteAll()
        }
        isReading = true
        let count = Int(min(Int64(pace.pieceBytes), size - offset))
        let wait = pace.wait(count)
        if wait == .zero { return read(count) }
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.scheduleTask(in: TimeAmount(wait)) { bound.value.read(count) }
    }

    package func stop() { isOver = true }

    private func read(_ count: Int) {
        guard !isOver else { return }
        let copy = copy
        let start = offset
        let piece = spare.popLast() ?? Piece()
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        threads.runIfActive(eventLoop: eventLoop) { try piece.fill(from: copy, at: start, count: count) }
            .whenComplete { bound.value.finishRead(of: piece, count: count, $0) }
    }

    private func finishRead(of piece: Piece, count: Int, _ result: Result<Void, any Error>) {
        isReading = false
        guard !isOver, let writer else { return }
        switch result {
        case .failure(let error):
            isOver = true
            writer.readingFailed(error)
        case .success:
            offset += Int64(count)
            // Start reading the next piece while the socket sends this one.
            if offset < size { resume() }
            let done = eventLoop.makePromise(of: Void.self)
            let bound = NIOLoopBound(self, eventLoop: eventLoop)
            // Reuse the piece's buffer even if sending has failed. `writer` handles that failure.
            done.futureResult.whenComplete { _ in bound.value.spare.append(piece) }
            writer.write(piece.content, done: done)
            resume()
        }
    }
}
