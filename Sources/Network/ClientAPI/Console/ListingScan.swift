internal import Base
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletUsage
internal import NIOCore

/// Runs the range reads of a ``KeyListing`` with the caller's permissions. The reads are serializable, so that the
/// console can show keys without a quorum. Used on its service's event loop only.
final class ListingScan {
    private var listing: KeyListing
    private let credentials: CallCredentials
    private let service: CallService<ServerConnection>
    private let isWanted: () -> Bool
    private let end: (Result<JSON, EtcdError>) -> Void

    /// - Parameter end: receives the page of keys as JSON, or the error. It is called exactly once, even if the result
    ///   is no longer wanted.
    init(
        _ query: KeyListing.Query, _ credentials: CallCredentials, _ service: CallService<ServerConnection>,
        _ isWanted: @escaping () -> Bool, _ end: @escaping (Result<JSON, EtcdError>) -> Void
    ) {
        self.credentials = credentials
        self.service = service
        self.isWanted = isWanted
        self.end = end
        listing = KeyListing(query)
    }

    func read() {
        guard let read = listing.read else { return end(.success(listing.json)) }
        guard isWanted() else { return end(.failure(.canceled)) }
        var request: [UInt8] = []
        Wire.appendBytesField(1, read.key, to: &request)
        Wire.appendBytesField(2, read.end ?? [0], to: &request)
        Wire.appendVarintField(3, UInt64(read.limit), to: &request)
        Wire.appendVarintField(4, UInt64(read.revision), to: &request)
        // Fields 7 and 8 of `RangeRequest` are `serializable` and `keys_only`.
        for field in [7, 8] { Wire.appendVarintField(field, 1, to: &request) }
        service.ask(.range(request), for: credentials) { [self] response, bytes in
            if let error = response.error { return end(.failure(error)) }
            if response.next == nil {
                add(WireFields(bytes, response.range))
            } else if !listing.shorten() {
                return end(.failure(.responseTooLarge(response.range.count)))
            }
            service.observation?.scans.take(on: service.eventLoop) { self.read() }
        }
    }

    private func add(_ response: WireFields) {
        var cursor = WireCursor(response.range)
        var rows: [KeyListing.Entry] = []
        while let row = response.next(2, &cursor) {
            rows.append(.init(name: Array(row.bytes[row[1].range]), modRevision: Int64(clamping: row.number(3))))
        }
        listing.add(rows, count: Int(clamping: response.number(4)), revision: Int64(clamping: response[1].number(3)))
    }
}
