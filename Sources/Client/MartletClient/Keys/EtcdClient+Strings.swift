// These overloads let the most common calls take keys and values from string variables. A string literal still selects
// the `ByteString` form.

extension KeyRange {
    /// Returns the range that contains only `key`.
    @_disfavoredOverload public static func key(_ key: some StringProtocol) -> KeyRange { .key(ByteString(key)) }

    /// The keys that begin with a prefix.
    @_disfavoredOverload public static func prefix(_ prefix: some StringProtocol) -> KeyRange {
        .prefix(ByteString(prefix))
    }
}

extension EtcdClient {
    /// A client whose keys all lie under a prefix.
    @_disfavoredOverload public func namespaced(_ prefix: some StringProtocol) -> EtcdClient {
        namespaced(ByteString(prefix))
    }

    /// Reads a key; nil if it does not exist.
    @_disfavoredOverload public func get(
        _ key: some StringProtocol, at revision: Int64? = nil, consistency: Consistency = .linearizable
    ) async throws -> KeyValue? {
        try await get(ByteString(key), at: revision, consistency: consistency)
    }

    /// Reads a key whose value is JSON; nil if it does not exist.
    @_disfavoredOverload public func get<Value: Decodable>(_ key: some StringProtocol, as type: Value.Type) async throws
        -> Value?
    {
        try await get(ByteString(key), as: type)
    }

    /// Writes a text, and returns the revision of the change.
    @_disfavoredOverload @discardableResult public func put(
        _ key: some StringProtocol, _ value: some StringProtocol, lease: LeaseID? = nil
    ) async throws -> Int64 {
        try await put(ByteString(key), ByteString(value), lease: lease)
    }

    /// Writes a text, and returns the revision of the change.
    @_disfavoredOverload @discardableResult public func put(
        _ key: ByteString, _ value: some StringProtocol, lease: LeaseID? = nil
    ) async throws -> Int64 {
        try await put(key, ByteString(value), lease: lease)
    }

    /// Writes bytes, and returns the revision of the change.
    @_disfavoredOverload @discardableResult public func put(
        _ key: some StringProtocol, _ value: ByteString, lease: LeaseID? = nil
    ) async throws -> Int64 {
        try await put(ByteString(key), value, lease: lease)
    }

    /// Writes a value as JSON, and returns the revision of the change.
    @_disfavoredOverload @discardableResult public func put(
        _ key: some StringProtocol, encoding value: some Encodable, lease: LeaseID? = nil
    ) async throws -> Int64 {
        try await put(ByteString(key), encoding: value, lease: lease)
    }

    /// Deletes a key, and returns 1 if it was there.
    @_disfavoredOverload @discardableResult public func delete(_ key: some StringProtocol) async throws -> Int {
        try await delete(KeyRange.key(ByteString(key)))
    }

    /// Deletes a key, and returns 1 if it was there.
    @_disfavoredOverload @discardableResult public func delete(_ key: ByteString) async throws -> Int {
        try await delete(KeyRange.key(key))
    }

    /// Waits for a lock, runs `body`, and releases it.
    @_disfavoredOverload @discardableResult public func withLock<Result: Sendable>(
        _ name: some StringProtocol, timeToLive: Duration = .seconds(10),
        @_inheritActorContext @_implicitSelfCapture _ body: @escaping @Sendable (Ownership) async throws -> Result
    ) async throws -> Result {
        try await inTurn(Queue(ByteString(name)), timeToLive: timeToLive, body)
    }
}
