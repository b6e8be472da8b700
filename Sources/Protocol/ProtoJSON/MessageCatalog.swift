package import SwiftProtobuf

/// A table of the fields of messages, used by ``MessageParser`` and ``MessagePrinter``.
///
/// It consists of a few flat arrays, so that a lookup copies no objects and changes no reference counts.
package final class MessageCatalog: Sendable {
    /// Identifies a message type by its index in the catalog.
    package struct MessageType: Hashable, Sendable {
        fileprivate let index: Int
    }

    /// Identifies an enum type by its index in the catalog.
    package struct EnumType: Hashable, Sendable {
        fileprivate let index: Int
    }

    package enum Kind: Sendable, Equatable {
        case bool, int32, int64, uint32, uint64, string, bytes
        case enumeration(EnumType)
        case message(MessageType)

        /// Whether the value is a varint.
        var isVarint: Bool {
            switch self {
            case .bool, .int32, .int64, .uint32, .uint64, .enumeration: true
            case .string, .bytes, .message: false
            }
        }
    }

    package struct Field: Sendable {
        package let number: Int
        package let kind: Kind
        package let isRepeated: Bool
        /// Whether the field belongs to a oneof, and so is written even when it has its default value.
        package let isMember: Bool
        /// A mask with one bit set, which identifies the field within its message. The fields of a oneof share one bit.
        package let presence: UInt64
        /// The position of the field's JSON label, `"name":`, in ``MessageCatalog/text``.
        let label: Range<Int>

        package var isPacked: Bool { isRepeated && kind.isVarint }
    }

    /// A name of a field or of an enum's value.
    private struct Name {
        /// The position of the name in ``MessageCatalog/text``.
        var text: Range<Int>
        /// The index of the named field, or the number of the named enum value.
        var target: Int
    }

    /// The request and response types of an RPC, and whether each side streams.
    package struct Method: Sendable {
        package let request: MessageType
        package let response: MessageType
        package let isClientStream: Bool
        package let isServerStream: Bool
    }

    /// The maximum number of fields in a message type, because each field needs a bit in ``Field/presence``.
    private static let fieldLimit = UInt64.bitWidth

    /// The RPCs by gRPC path, such as `/etcdserverpb.KV/Range`.
    package let methods: [String: Method]
    /// The fields of all messages, grouped by message and ordered by number.
    private let fields: [Field]
    private let fieldNames: [Name]
    private let valueNames: [Name]
    private let text: [UInt8]
    private let messages: [(name: String, fields: Range<Int>, names: Range<Int>)]
    private let enums: [(name: String, values: Range<Int>)]

    /// - Parameters:
    ///   - files: the definition files of the services, with all their imports.
    ///   - services: the full names of the services. The catalog holds their messages, and all types that those
    ///     contain.
    package init(_ files: [Google_Protobuf_FileDescriptorProto], services: Set<String>) {
        var builder = Builder(files)
        methods = builder.addMethods(of: services, in: files)
        builder.addWaiting()
        fields = builder.fields
        fieldNames = builder.fieldNames
        valueNames = builder.valueNames
        text = builder.text
        messages = builder.messages
        enums = builder.enums
    }
}

// MARK: Looking up

extension MessageCatalog {
    /// Returns the full name of a message type, without a leading dot.
    package func name(of type: MessageType) -> String { messages[type.index].name }
    package func name(of type: EnumType) -> String { enums[type.index].name }

    /// Returns the fields of a message type, ordered by field number.
    package func fields(of type: MessageType) -> ArraySlice<Field> { fields[messages[type.index].fields] }

    /// The name of a field as it is defined, and as it is printed.
    package func name(of field: Field) -> String {
        String(decoding: text[field.label].dropFirst().dropLast(2), as: UTF8.self)
    }

    /// Returns the names of an enum's values, in the order of their definition.
    package func values(of type: EnumType) -> [String] {
        valueNames[enums[type.index].values].map { String(decoding: text[$0.text], as: UTF8.self) }
    }

    /// Looks up a field by its name in the definition, or by its camel-case JSON name. O(fields).
    func field(_ name: Span<UInt8>, of type: MessageType) -> Field? {
        find(name, in: fieldNames, messages[type.index].names).map { fields[$0] }
    }

    /// Looks up a field by its number, and returns it with its index within its message.
    /// - Parameter position: the index at which the search starts.
    func field(_ number: Int, of type: MessageType, near position: Int) -> (field: Field, position: Int)? {
        let all = messages[type.index].fields
        for index in all.lowerBound + position..<all.upperBound where fields[index].number == number {
            return (fields[index], index - all.lowerBound)
        }
        for index in all.lowerBound..<all.lowerBound + position where fields[index].number == number {
            return (fields[index], index - all.lowerBound)
        }
        return nil
    }

    /// Looks up the number of an enum's value by the value's name. O(values).
    func value(_ name: Span<UInt8>, of type: EnumType) -> Int? { find(name, in: valueNames, enums[type.index].values) }

    private func find(_ name: Span<UInt8>, in names: [Name], _ range: Range<Int>) -> Int? {
        search: for index in range where names[index].text.count == name.count {
            let start = names[index].text.lowerBound
            for offset in 0..<name.count where text[start + offset] != name[offset] { continue search }
            return names[index].target
        }
        return nil
    }

    /// Appends the field's JSON label, `"name":`.
    func appendLabel(of field: Field, to out: inout [UInt8]) { out.append(contentsOf: text[field.label]) }

    /// Appends the quoted name of an enum's value, or its number if the enum defines no name for it.
    func appendValue(_ number: Int, of type: EnumType, to out: inout [UInt8]) {
        for name in valueNames[enums[type.index].values] where name.target == number {
            out.append(UInt8(ascii: "\""))
            out.append(contentsOf: text[name.text])
            return out.append(UInt8(ascii: "\""))
        }
        out.append(contentsOf: String(number).utf8)
    }
}

// MARK: Building

extension MessageCatalog {
    private struct Builder {
        var fields: [Field] = []
        var fieldNames: [Name] = []
        var valueNames: [Name] = []
        var text: [UInt8] = []
        var messages: [(name: String, fields: Range<Int>, names: Range<Int>)] = []
        var enums: [(name: String, values: Range<Int>)] = []

        private var definitions: [String: Google_Protobuf_DescriptorProto] = [:]
        private var enumDefinitions: [String: Google_Protobuf_EnumDescriptorProto] = [:]
        private var types: [String: MessageType] = [:]
        private var enumTypes: [String: EnumType] = [:]
        /// Full names of registered messages whose fields are still to be added.
        private var waiting: [String] = []

        init(_ files: [Google_Protobuf_FileDescriptorProto]) {
            for file in files {
                let scope = ".\(file.package)."
                for message in file.messageType { define(message, in: scope) }
                for list in file.enumType { enumDefinitions[scope + list.name] = list }
            }
        }

        private mutating func define(_ message: Google_Protobuf_DescriptorProto, in scope: String) {
            let name = scope + message.name
            definitions[name] = message
            for inner in message.nestedType { define(inner, in: name + ".") }
            for list in message.enumType { enumDefinitions["\(name).\(list.name)"] = list }
        }

        mutating func addMethods(
            of services: Set<String>, in files: [Google_Protobuf_FileDescriptorProto]
        ) -> [String: Method] {
            var methods: [String: Method] = [:]
            for file in files {
                for service in file.service where services.contains("\(file.package).\(service.name)") {
                    for method in service.method {
                        methods["/\(file.package).\(service.name)/\(method.name)"] = Method(
                            request: type(method.inputType), response: type(method.outputType),
                            isClientStream: method.clientStreaming, isServerStream: method.serverStreaming)
                    }
                }
            }
            return methods
        }

        /// Returns the type for a message's full name, and registers the message if it is new.
        private mutating func type(_ name: String) -> MessageType {
            if let type = types[name] { return type }
            let type = MessageType(index: messages.count)
            types[name] = type
            messages.append((String(name.dropFirst()), 0..<0, 0..<0))
            waiting.append(name)
            return type
        }

        mutating func addWaiting() {
            while let name = waiting.popLast() {
                guard let type = types[name], let definition = definitions[name] else {
                    preconditionFailure("no definition of \(name)")
                }
                addFields(of: definition, to: type)
            }
        }

        private mutating func addFields(of definition: Google_Protobuf_DescriptorProto, to type: MessageType) {
            precondition(definition.field.count <= fieldLimit, "too many fields: \(definition.name)")
            var firstOfUnion: [Int32: Int] = [:]
            let start = fields.count
            let firstName = fieldNames.count
            for (index, field) in definition.field.sorted(by: { $0.number < $1.number }).enumerated() {
                var bit = index
                if field.hasOneofIndex {
                    bit = firstOfUnion[field.oneofIndex] ?? index
                    firstOfUnion[field.oneofIndex] = bit
                }
                let name = add("\"\(field.name)\":")
                fieldNames.append(Name(text: name.dropFirst().dropLast(2), target: fields.count))
                if field.jsonName != field.name {
                    fieldNames.append(Name(text: add(field.jsonName), target: fields.count))
                }
                fields.append(
                    Field(
                        number: Int(field.number), kind: kind(of: field), isRepeated: field.label == .repeated,
                        isMember: field.hasOneofIndex, presence: 1 << UInt64(bit), label: name))
            }
            messages[type.index].fields = start..<fields.count
            messages[type.index].names = firstName..<fieldNames.count
        }

        private mutating func kind(of field: Google_Protobuf_FieldDescriptorProto) -> Kind {
            switch field.type {
            case .bool: .bool
            case .int32: .int32
            case .int64: .int64
            case .uint32: .uint32
            case .uint64: .uint64
            case .string: .string
            case .bytes: .bytes
            case .enum: .enumeration(enumType(field.typeName))
            case .message: .message(type(field.typeName))
            case .double, .float, .fixed32, .fixed64, .sfixed32, .sfixed64, .sint32, .sint64, .group:
                preconditionFailure("no message of etcd's services has a field like \(field.name)")
            }
        }

        private mutating func enumType(_ name: String) -> EnumType {
            if let type = enumTypes[name] { return type }
            guard let definition = enumDefinitions[name] else { preconditionFailure("no definition of \(name)") }
            let type = EnumType(index: enums.count)
            enumTypes[name] = type
            let start = valueNames.count
            for value in definition.value { valueNames.append(Name(text: add(value.name), target: Int(value.number))) }
            enums.append((String(name.dropFirst()), start..<valueNames.count))
            return type
        }

        private mutating func add(_ string: String) -> Range<Int> {
            let start = text.count
            text.append(contentsOf: string.utf8)
            return start..<text.count
        }
    }
}
