internal import MartletEtcdProto
package import SwiftProtobuf

/// An index of protobuf definition files, in which gRPC reflection finds a file by name, by symbol or by extension.
package struct DescriptorIndex: Sendable {
    package struct File: Sendable {
        /// The file's encoded `FileDescriptorProto`.
        var encoded: [UInt8]
        var imports: [String]
    }

    /// The files by name, such as `etcdserverpb/rpc.proto`.
    package private(set) var files: [String: File] = [:]
    /// The name of the file that defines each symbol, by the symbol's full name.
    package private(set) var filesBySymbol: [String: String] = [:]
    /// The name of the file that defines each extension, by the extended message's full name and then by field number.
    package private(set) var extensions: [String: [Int32: String]] = [:]

    /// The definitions of the services that clients may call.
    static let services: DescriptorIndex = {
        guard let index = try? DescriptorIndex(.with { $0.file = ServiceDefinitions.files }) else {
            preconditionFailure("the generated descriptors are damaged")
        }
        return index
    }()

    package init(_ set: Google_Protobuf_FileDescriptorSet) throws {
        for file in set.file {
            files[file.name] = File(encoded: try file.serializedBytes(), imports: file.dependency)
            let scope = file.package.isEmpty ? "" : file.package + "."
            for message in file.messageType { add(message, in: scope, of: file.name) }
            for list in file.enumType { add(list, in: scope, of: file.name) }
            for field in file.extension { add(extension: field, in: scope, of: file.name) }
            for service in file.service {
                filesBySymbol[scope + service.name] = file.name
                for method in service.method { filesBySymbol["\(scope)\(service.name).\(method.name)"] = file.name }
            }
        }
    }

    private mutating func add(_ message: Google_Protobuf_DescriptorProto, in scope: String, of file: String) {
        let name = scope + message.name
        filesBySymbol[name] = file
        if extensions[name] == nil { extensions[name] = [:] }
        for part in message.field.map(\.name) + message.oneofDecl.map(\.name) {
            filesBySymbol["\(name).\(part)"] = file
        }
        for inner in message.nestedType { add(inner, in: name + ".", of: file) }
        for inner in message.enumType { add(inner, in: name + ".", of: file) }
        for field in message.extension { add(extension: field, in: name + ".", of: file) }
    }

    private mutating func add(_ list: Google_Protobuf_EnumDescriptorProto, in scope: String, of file: String) {
        filesBySymbol[scope + list.name] = file
        // In protobuf, an enum's values are in the scope that contains the enum, not inside the enum.
        for value in list.value { filesBySymbol[scope + value.name] = file }
    }

    private mutating func add(
        extension field: Google_Protobuf_FieldDescriptorProto, in scope: String, of file: String
    ) {
        filesBySymbol[scope + field.name] = file
        extensions[String(field.extendee.trimmingPrefix(".")), default: [:]][field.number] = file
    }

    /// Returns the encoded file `name`, followed by all files that it imports, directly or indirectly.
    /// - Parameter known: the files to leave out, except that `name` itself is always returned. The returned files are
    ///   added to this set.
    package func closure(of name: String, without known: inout Set<String>) -> [[UInt8]] {
        var encoded: [[UInt8]] = []
        var queue = [name]
        while let next = queue.popLast() {
            guard let file = files[next], known.insert(next).inserted || encoded.isEmpty else { continue }
            encoded.append(file.encoded)
            queue += file.imports.reversed()
        }
        return encoded
    }
}
