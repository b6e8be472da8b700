internal import Base
internal import MartletClient
internal import MartletCommandSupport
internal import NIOCore
internal import NIOPosix

/// The resident memory of the first endpoint, from its `/metrics`; nil, with a note, if that cannot be read.
func residentBytes(_ settings: EtcdClient.Configuration) async -> Double? {
    let name: String = "process_resident_memory_bytes "
    do {
        let line: Substring? = try await metrics(settings).split(separator: "\n").first { $0.hasPrefix(name) }
        return line.flatMap { Double($0.dropFirst(name.count)) }.flatMap { abs($0) < 1e15 ? $0 : nil }
    } catch {
        Terminal.note("fetch error: \(error)")
        return nil
    }
}

private func metrics(_ settings: EtcdClient.Configuration) async throws -> String {
    let endpoint: String = settings.endpoints.first ?? ""
    let url: ServerURL = try ServerURL(
        endpoint.contains("://") ? endpoint : (settings.tls == nil ? "http://" : "https://") + endpoint)
    let handshake: Handshake? = url.isSecure ? try goHandshake(settings.tls ?? .init(), offering: []) : nil
    let connection: NIOAsyncChannel<ByteBuffer, ByteBuffer> = try await ClientBootstrap(
        group: .singletonMultiThreadedEventLoopGroup
    )
    .connect(host: url.host, port: url.port) { channel in
        channel.eventLoop.scheduleTask(in: TimeAmount(settings.timeout)) { channel.close(promise: nil) }
        return channel.eventLoop.makeCompletedFuture {
            try handshake?(channel, settings.tls?.serverName ?? url.host)
            return try NIOAsyncChannel(wrappingChannelSynchronously: channel)
        }
    }
    return try await connection.executeThenClose { inbound, outbound in
        // The response of HTTP/1.0 has no chunks, and ends with the connection.
        try await outbound.write(ByteBuffer(string: "GET /metrics HTTP/1.0\r\nHost: \(url.address)\r\n\r\n"))
        return String(buffer: try await inbound.collect(upTo: 16 << 20))
    }
}
