import MartletTLS
import NIOCore
import NIOEmbedded
import Testing

@Suite struct HandshakeDelayTests {
    @Test(arguments: [["h2"], ["h2", "http/1.1"], ["http/1.1"]]) func onlyGRPCWaits(protocols: [String]) throws {
        let list = protocols.flatMap { [UInt8($0.count)] + Array($0.utf8) }
        let hello = ByteBuffer(bytes: ClientHelloTests.hello([(16, [0, UInt8(list.count)] + list)]))
        var isReady = false
        let channel = EmbeddedChannel(handler: HandshakeDelay { isReady })
        for byte in hello.readableBytesView { try channel.writeInbound(ByteBuffer(integer: byte)) }
        channel.embeddedEventLoop.advanceTime(by: .seconds(1))
        let early = try channel.readInbound(as: ByteBuffer.self)
        isReady = true
        channel.embeddedEventLoop.advanceTime(by: .seconds(1))
        let late = try channel.readInbound(as: ByteBuffer.self)
        #expect([early, late] == (protocols == ["h2"] ? [nil, hello] : [hello, nil]))
    }
}
