internal import Base
internal import FoundationEssentials
internal import MartletCommandSupport
internal import MartletEtcdProto
internal import SwiftProtobuf

/// A line of output that is built by string interpolation. Interpolated `Data` is kept byte for byte, even if it is not
/// UTF-8.
struct Line: ExpressibleByStringInterpolation, StringInterpolationProtocol {
    var bytes: [UInt8] = []

    init(stringLiteral text: String) { bytes = Array(text.utf8) }
    init(stringInterpolation line: Line) { self = line }
    init(literalCapacity: Int, interpolationCount: Int) {}

    mutating func appendLiteral(_ text: String) { bytes += text.utf8 }
    mutating func appendInterpolation(_ value: some CustomStringConvertible) { bytes += value.description.utf8 }
    mutating func appendInterpolation(_ data: Data) { bytes += data }
    mutating func appendInterpolation(quoted data: Data) { appendLiteral(GoString.quote(data)) }
    mutating func appendInterpolation(quoted text: String) { appendLiteral(GoString.quote(text.utf8)) }

    /// Appends an ID in hexadecimal, padded to sixteen characters.
    mutating func appendInterpolation(id: some BinaryInteger, padding: Character = "0") {
        let digits: String = String(id, radix: 16)
        appendLiteral(String(repeating: padding, count: max(0, 16 - digits.count)) + digits)
    }
}

/// Collects the output for one response, so that it can be written all at once.
struct Output {
    let isHex: Bool
    var bytes: [UInt8] = []

    mutating func print(_ line: Line) {
        bytes += line.bytes
        bytes.append(UInt8(ascii: "\n"))
    }

    mutating func field(_ name: String, _ value: Line) { print("\"\(name)\" : \(Data(value.bytes))") }

    mutating func field(_ name: String, member id: UInt64) { field(name, "\(String(id, radix: isHex ? 16 : 10))") }

    mutating func field(_ name: String, lease id: Int64) { field(name, isHex ? "\(id: id)" : "\(id)") }

    mutating func fields(_ header: Etcdserverpb_ResponseHeader) {
        field("ClusterID", member: header.clusterID)
        field("MemberID", member: header.memberID)
        if header.revision > 0 { field("Revision", "\(header.revision)") }
        field("RaftTerm", "\(header.raftTerm)")
    }
}

/// Prints responses in the format of `--write-out`.
struct Printer: Sendable {
    typealias Form = (inout Output) -> Void

    let format: OutputFormat
    let isHex: Bool

    /// Prints a response in the selected format, or throws if the response has no form in that format.
    /// - Parameters:
    ///   - message: the response for the format `protobuf`, or nil if that format is not supported. A nil `table` or
    ///     `fields` likewise marks its format as not supported.
    ///   - json: the JSON to print, or nil to derive it from `message`.
    func show(
        _ message: (any Message)?, json: @autoclosure () throws -> JSON? = nil, table: Table? = nil,
        fields: Form? = nil,
        simple: Form
    ) throws {
        var output: Output = Output(isHex: isHex)
        switch format {
        case .simple: simple(&output)
        case .fields:
            guard let fields else { throw format.refusal }
            fields(&output)
        case .table:
            guard let table else { throw format.refusal }
            output.bytes = Array(table.framed.utf8)
        case .json:
            guard let json = try json() ?? message.map({ try GoJSON.value(of: $0) }) else { throw format.refusal }
            output.print("\(GoJSON.text(json))")
        case .protobuf:
            guard let message else { throw format.refusal }
            output.bytes = try message.serializedBytes()
        }
        Terminal.write(output.bytes)
    }

    /// Prints a response that only confirms an action, as `line` in the format `simple`.
    /// - Parameter header: the header to print in the format `fields`, or nil if that format is not supported.
    func confirm(_ message: any Message, _ header: Etcdserverpb_ResponseHeader?, _ line: Line) throws {
        try show(message, fields: header.map { header in { $0.fields(header) } }) { $0.print(line) }
    }
}
