import Foundation
import MartletClientAPI
import MartletEtcdProto
import MartletHTTP2
import MartletMemberCore
import MartletMemberRuntime
import NIOCore
import NIOEmbedded
import SwiftProtobuf
import Testing

private typealias Request = Grpc_Reflection_V1_ServerReflectionRequest
private typealias Response = Grpc_Reflection_V1_ServerReflectionResponse

/// gRPC's reflection service: what a client finds out that brings no definitions along.
@Suite struct ReflectionTests {
    private let loop = EmbeddedEventLoop()
    private let connection = FakeConnection(id: 1)

    private func receive(_ service: CallService<FakeConnection>, _ events: [StreamEvent]) {
        var events = events
        service.receive(&events, on: connection)
    }

    private func open(_ method: Method) -> StreamEvent {
        .opened(StreamingCall(stream: 1, method: method.rawValue, deadline: nil, metadata: nil))
    }

    private func takeResponses() throws -> [Response] {
        defer { connection.events = [] }
        return try connection.events.compactMap { event in
            guard case .send(1, let bytes) = event else { return nil }
            return try Response(serializedBytes: bytes)
        }
    }

    private func ask(_ service: CallService<FakeConnection>, _ question: Request.OneOf_MessageRequest) throws
        -> Response
    {
        let request = Request.with {
            $0.host = "h"
            $0.messageRequest = question
        }
        receive(service, [.message(1, try request.serializedBytes())])
        let responses = try takeResponses()
        service.drained(1, on: connection)
        let response = try #require(responses.count == 1 ? responses[0] : nil)
        #expect(response.originalRequest == request && response.validHost == "h")
        return response
    }

    private func files(_ response: Response) throws -> [Google_Protobuf_FileDescriptorProto] {
        try response.fileDescriptorResponse.fileDescriptorProto.map { try .init(serializedBytes: $0) }
    }

    /// As `grpcurl list` and `grpcurl describe` go about it, for everything that is served.
    @Test(arguments: [Method.reflection, .reflectionAlpha]) func describesWhatIsServed(method: Method) throws {
        let service = makeService(loop, FakeMember())
        receive(service, [open(method)])
        let names = try ask(service, .listServices("*")).listServicesResponse.service.map(\.name)
        #expect(names == Set(Method.allCases.map(\.service)).sorted())
        #expect(names.contains("etcdserverpb.KV") && names.contains("grpc.reflection.v1alpha.ServerReflection"))

        var known: [String: Google_Protobuf_FileDescriptorProto] = [:]
        for name in names {
            for file in try files(ask(service, .fileContainingSymbol(name))) { known[file.name] = file }
        }
        for method in Method.allCases {
            let found = known.values.flatMap { file in
                file.service.filter { "\(file.package).\($0.name)" == method.service }
            }
            #expect(found.count == 1, "\(method.service)")
            let definition = found.first?.method.first { $0.name == method.name }
            #expect(definition?.serverStreaming == method.isServerStream, "\(method)")
            #expect(definition?.clientStreaming == method.isClientStream, "\(method)")
        }
        // With what they import.
        for file in known.values { #expect(file.dependency.allSatisfy { known[$0] != nil }, "\(file.name)") }
    }

    @Test func findsFiles() throws {
        let service = makeService(loop, FakeMember())
        receive(service, [open(.reflection)])
        let first = try files(ask(service, .fileByFilename("etcdserverpb/rpc.proto"))).map(\.name)
        #expect(first == ["etcdserverpb/rpc.proto", "authpb/auth.proto", "mvccpb/kv.proto"])
        // What the call has brought comes again only when it is asked for itself.
        for symbol in [
            "etcdserverpb.KV.Range", "etcdserverpb.RangeRequest.SortOrder", "etcdserverpb.RangeRequest.DESCEND",
            "etcdserverpb.RangeRequest.key", "etcdserverpb.RequestOp.request", "etcdserverpb.NOSPACE",
        ] {
            #expect(try files(ask(service, .fileContainingSymbol(symbol))).map(\.name) == ["etcdserverpb/rpc.proto"])
        }
        #expect(
            try ask(service, .allExtensionNumbersOfType("mvccpb.KeyValue")).allExtensionNumbersResponse.baseTypeName
                == "mvccpb.KeyValue")
        for question in [
            .fileByFilename("none.proto"), .fileContainingSymbol("etcdserverpb.None"),
            .fileContainingExtension(.with { $0.containingType = "mvccpb.KeyValue" }),
            .allExtensionNumbersOfType("mvccpb.None"),
        ] as [Request.OneOf_MessageRequest] {
            #expect(try ask(service, question).errorResponse.errorCode == 5, "\(question)")
        }
    }

    /// Requests are small and answers are not.
    @Test func answersOneAtATime() throws {
        let service = makeService(loop, FakeMember())
        let request: [UInt8] = try Request.with { $0.listServices = "" }.serializedBytes()
        receive(service, [open(.reflection), .message(1, request), .message(1, request), .halfClosed(1)])
        #expect(connection.events.filter { $0 == .pause(1) }.count == 1)
        #expect(try takeResponses().count == 1)
        service.drained(1, on: connection)
        #expect(!connection.events.contains(.end(1)))
        #expect(try takeResponses().count == 1)
        service.drained(1, on: connection)
        #expect(connection.events.contains(.end(1)))
        #expect(service.counters.finished(.reflection, .ok) == 1)
    }

    @Test func endsWithRequestsThatAskNothing() throws {
        let service = makeService(loop, FakeMember())
        for (message, code) in [([], GRPCCode.invalidArgument), ([0xFF], .internal)] as [([UInt8], GRPCCode)] {
            receive(service, [open(.reflection), .message(1, message), .message(1, message)])
            #expect(service.counters.finished(.reflection, code) == 1)
        }
        receive(service, [open(.reflection)])
        service.cancelled(1, on: connection)
        #expect(service.counters.finished(.reflection, .cancelled) == 1)
    }

    /// None of etcd's definitions has extensions, so these are made up.
    @Test func findsExtensions() throws {
        let field = Google_Protobuf_FieldDescriptorProto.with {
            $0.name = "more"
            $0.number = 100
            $0.extendee = ".p.Base"
        }
        let index = try DescriptorIndex(
            .with {
                $0.file = [
                    .with {
                        $0.name = "base"
                        $0.package = "p"
                        $0.messageType = [.with { $0.name = "Base" }]
                    },
                    .with {
                        $0.name = "extending"
                        $0.dependency = ["base"]
                        $0.extension = [field]
                    },
                ]
            })
        #expect(index.extensions == ["p.Base": [100: "extending"]])
        #expect(index.filesBySymbol["more"] == "extending")
        var sent: Set<String> = []
        #expect(index.closure(of: "extending", without: &sent).count == 2)
        #expect(index.closure(of: "extending", without: &sent).count == 1)
    }
}
