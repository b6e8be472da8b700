internal import FoundationEssentials
internal import MartletEtcdProto
internal import SwiftProtobuf

/// Responds to the requests of one call of gRPC's reflection service. `v1` and `v1alpha` have the same messages.
struct ReflectionResponder {
    private let index: DescriptorIndex
    private let services: [String]
    /// The names of the files that have already been sent to the client on this call.
    private var sent: Set<String> = []

    /// - Parameter services: the full names of the services, in the order in which they are listed.
    init(_ index: DescriptorIndex, services: [String]) {
        self.index = index
        self.services = services
    }

    /// Returns the encoded response to one reflection request.
    /// - Throws: the error with which the call must end.
    mutating func response(to message: [UInt8]) throws(EtcdError) -> [UInt8] {
        do {
            let request = try Grpc_Reflection_V1_ServerReflectionRequest(serializedBytes: message)
            var response = Grpc_Reflection_V1_ServerReflectionResponse()
            response.validHost = request.host
            response.originalRequest = request
            guard let query = request.messageRequest else {
                throw EtcdError(.invalidArgument, "invalid MessageRequest: <nil>")
            }
            response.messageResponse = messageResponse(to: query)
            return try response.serializedBytes()
        } catch let error as EtcdError {
            throw error
        } catch {
            throw .malformedRequest
        }
    }

    private mutating func messageResponse(
        to query: Grpc_Reflection_V1_ServerReflectionRequest.OneOf_MessageRequest
    ) -> Grpc_Reflection_V1_ServerReflectionResponse.OneOf_MessageResponse {
        switch query {
        case .listServices:
            return .listServicesResponse(.with { $0.service = services.map { name in .with { $0.name = name } } })
        case .fileByFilename(let name): return files(index.files[name] == nil ? nil : name, name)
        case .fileContainingSymbol(let name): return files(index.filesBySymbol[name], name)
        case .fileContainingExtension(let field):
            return files(
                index.extensions[field.containingType]?[field.extensionNumber],
                "\(field.containingType), extension \(field.extensionNumber)")
        case .allExtensionNumbersOfType(let name):
            guard let numbers = index.extensions[name] else { return notFound(name) }
            return .allExtensionNumbersResponse(
                .with {
                    $0.baseTypeName = name
                    $0.extensionNumber = numbers.keys.sorted()
                })
        }
    }

    private mutating func files(
        _ file: String?, _ wanted: String
    ) -> Grpc_Reflection_V1_ServerReflectionResponse.OneOf_MessageResponse {
        guard let file else { return notFound(wanted) }
        let files = index.closure(of: file, without: &sent)
        return .fileDescriptorResponse(.with { $0.fileDescriptorProto = files.map { .init($0) } })
    }

    private func notFound(_ name: String) -> Grpc_Reflection_V1_ServerReflectionResponse.OneOf_MessageResponse {
        .errorResponse(
            .with {
                $0.errorCode = Int32(GRPCCode.notFound.rawValue)
                $0.errorMessage = "not found: \(name)"
            })
    }
}
