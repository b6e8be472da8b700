internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC

// Ends a watch stream when its user is deleted, gets another password, or may no longer read a watched range.
//
// The whole stream ends, without a last progress notification. Its client then logs in again, and resumes each watch
// after the last event that it has received.
extension WatchHub {
    /// The most streams that one call of `takeFailures()` ends for lost permissions. Each costs the event loop a write
    /// to a connection.
    private static let revocationsAtOnce: Int = 128

    /// Records `reader` as the user of the stream that sent `request`. Does nothing if that stream has since been
    /// closed, even if a new stream has its number.
    mutating func permit(_ reader: ClientIdentity, for request: FeedRequest.ID) {
        guard streams[request.stream]?.requests.contains(request.number) == true else { return }
        streams[request.stream]?.reader = reader
    }

    /// Checks all streams against changed users and roles, and revokes the streams that have lost access. Takes
    /// O(streams + watches of the users that the change concerns).
    mutating func checkAccess(by auth: AuthStore) {
        var auth: AuthStore = auth
        for number in streams.indices {
            guard let reader = streams[number]?.reader, streams[number]?.isRevoked == false,
                streams[number]?.isClosed == false
            else { continue }
            if !auth.stillPermitsReads(reader, of: ranges(of: number)) {
                revoke(number)
            } else if !auth.isEnabled {
                // With authentication off, the stream's next watches are not checked, so it no longer has a known user.
                streams[number]?.reader = .anonymous
            } else if reader != .anonymous {
                streams[number]?.reader.revision = auth.revision
            }
        }
        leaveIfUnwatched()
    }

    /// Returns the next streams that are to be ended because their access has changed.
    mutating func takeRevoked() -> [(stream: Int, error: EtcdError)] {
        let next: ArraySlice<Int> = revoked.suffix(Self.revocationsAtOnce)
        defer { revoked.removeLast(next.count) }
        // A client may have closed its stream meanwhile.
        return next.filter { streams[$0]?.isRevoked == true }.map { ($0, .accessChanged) }
    }

    private func ranges(of number: Int) -> [KeyRange] {
        guard let stream = streams[number] else { return [] }
        return stream.watchers.values.compactMap { watchers[$0].map { groups[$0.group].subject.range } }
            + stream.requests.permittedRanges
    }

    private mutating func revoke(_ number: Int) {
        for watcher in streams[number]?.watchers.values.sorted() ?? [] { remove(watcher) }
        streams[number]?.isRevoked = true
        revoked.append(number)
    }
}
