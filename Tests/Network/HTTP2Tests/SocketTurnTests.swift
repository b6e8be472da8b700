import HTTP2TestSupport
import MartletAdmission
import MartletHTTP2
import NIOCore
import NIOEmbedded
import Testing

/// How the connections of tenants take turns on an event loop. Time stands still, so each read costs the least time.
@Suite struct SocketTurnTests {
    private static let reads = 2000

    /// Opens a connection, and names the parties that it has served.
    private func connect(beside first: RawConnection? = nil, serving parties: [Party]) throws -> RawConnection {
        let connection = try first.map { try RawConnection(beside: $0) } ?? RawConnection()
        _ = try connection.send(Frame.hello)
        for party in parties { try #require(connection.service.connection).serve(party, at: connection.loop.now) }
        return connection
    }

    /// Sends a call in a read of its own, and returns whether it is answered at once.
    private func call(_ number: Int, on connection: RawConnection) throws -> Bool {
        let stream = UInt32(2 * number + 1)
        let frames = try connection.send(Call.unary(stream, TestService.Method.echo.path, [UInt8(number % 256)]))
        return CallResult(frames, stream: stream).grpc == "0"
    }

    /// Sends calls until one has to wait, and returns their number, or nil if none has to.
    private func flood(_ connection: RawConnection) throws -> Int? {
        try (0..<Self.reads).first { try !call($0, on: connection) }.map { $0 + 1 }
    }

    @Test func aBusyTenantWaitsWithAllItsConnectionsAndItsNeighbourDoesNot() throws {
        let busy = try connect(serving: ["ci"])
        let second = try connect(beside: busy, serving: ["ci", .outside])
        let quiet = try connect(beside: busy, serving: ["shop"])
        let sent = try #require(try flood(busy))
        #expect(try !call(sent, on: busy))
        #expect(try !call(0, on: second))
        #expect(try call(0, on: quiet))
        let late = try busy.advance(.milliseconds(5))
        for number in [sent - 1, sent] { #expect(CallResult(late, stream: UInt32(2 * number + 1)).grpc == "0") }
        #expect(CallResult(try second.received(), stream: 1).grpc == "0")
    }

    @Test(arguments: [[], ["ci"], ["ci", "shop"]]) func nothingWaitsWithoutNeighbours(parties: [Party]) throws {
        let only = try connect(serving: parties)
        _ = try only.advance(.seconds(11))
        if let party = parties.first { try #require(only.service.connection).serve(party, at: only.loop.now) }
        #expect(try flood(only) == nil)
    }

    @Test func aProxysConnectionIsChargedToNoneOfItsTenants() throws {
        let proxy = try connect(serving: ["shop", "ci", "shop"])
        let direct = try connect(beside: proxy, serving: ["shop"])
        #expect(try flood(proxy) != nil)
        #expect(try call(0, on: direct))
    }

    @Test func theInputOfAClosedConnectionIsDroppedAndHoldsUpNoOther() throws {
        let busy = try connect(serving: ["ci"])
        let second = try connect(beside: busy, serving: ["ci"])
        let quiet = try connect(beside: busy, serving: ["shop"])
        let sent = try #require(try flood(busy))
        #expect(try !call(0, on: second))
        try busy.channel.close().wait()
        #expect(CallResult(try second.advance(.milliseconds(5)), stream: 1).grpc == "0")
        #expect(quiet.service.received.count == sent)
    }
}
