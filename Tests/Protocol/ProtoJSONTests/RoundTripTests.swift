import Base
import Foundation
import MartletEtcdProto
import MartletProtoJSON
import SwiftProtobuf
import TestSupport
import Testing

/// Random messages of all types, against SwiftProtobuf's JSON.
@Suite struct RoundTripTests {
    private static let types = catalog.methods.sorted { $0.key < $1.key }
        .flatMap { [$0.value.request, $0.value.response] }

    private func json(_ message: [UInt8], _ type: MessageCatalog.MessageType, limit: Int = .max) throws -> [UInt8] {
        var (json, piece): ([UInt8], [UInt8]) = ([], [])
        var printer = MessagePrinter(catalog)
        printer.begin(type, message.indices, to: &piece)
        while try !printer.write(message.span, to: &piece, limit: limit) {
            json += piece
            piece = []
        }
        return json + piece
    }

    private func check<M: Message>(_ type: M.Type, _ bytes: [UInt8], _ messageType: MessageCatalog.MessageType) throws {
        let message = try M(serializedBytes: bytes)
        let written = try json(bytes, messageType)
        #expect(
            try M(jsonUTF8Data: Data(written)).isEqualTo(message: message),
            "\(String(decoding: written, as: UTF8.self))")
        #expect(try json(bytes, messageType, limit: 7) == written)

        let own = try MessageParser.parse(written.span, as: messageType, in: catalog)
        #expect(try M(serializedBytes: own).isEqualTo(message: message))
        for preservesNames in [true, false] {
            var options = JSONEncodingOptions()
            options.preserveProtoFieldNames = preservesNames
            options.alwaysPrintEnumsAsInts = preservesNames
            let foreign: [UInt8] = try message.jsonUTF8Bytes(options: options)
            let parsed = try MessageParser.parse(foreign.span, as: messageType, in: catalog)
            #expect(
                try M(serializedBytes: parsed).isEqualTo(message: message),
                "\(String(decoding: foreign, as: UTF8.self))")
        }
    }

    @Test func agreesWithSwiftProtobuf() throws {
        let seed = newSeed(for: "JSON beside SwiftProtobuf")
        var random = RandomMessage(generator: SeededGenerator(seed: seed))
        for type in Self.types {
            let name = catalog.name(of: type)
            let generated = try #require(generatedTypes[name], "\(name)")
            for _ in 0..<50 {
                let message = random.make(type)
                do { try check(generated, message, type) } catch {
                    Issue.record("seed \(seed), \(name): \(error)")
                }
            }
        }
    }

    /// The control: what has been compared has content.
    @Test func randomMessagesHaveContent() throws {
        var random = RandomMessage(generator: SeededGenerator(seed: 1))
        let txn = try #require(catalog.methods["/etcdserverpb.KV/Txn"])
        let messages = try (0..<50).map { _ in try Etcdserverpb_TxnRequest(serializedBytes: random.make(txn.request)) }
        #expect(messages.contains { $0.compare.contains { $0.targetUnion != nil } })
        #expect(messages.contains { $0.success.contains { $0.request != nil } })
    }
}
