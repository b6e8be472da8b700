internal import Foundation

/// Reads and writes a history of operations as text, with one JSON object on each line for each operation.
///
/// | field | |
/// |---|---|
/// | `client`, `key` | numbers |
/// | `action` | `get`, `put`, `delete` or `swap` |
/// | `value` | what `put` and `swap` write; unique in the history |
/// | `expected` | the value that `swap` replaces; missing if there must be no key |
/// | `call`, `return` | times on one clock; without `return` there was no response |
/// | `succeeded` | of a `swap` with a response |
/// | `found`, `foundRevision` | the value that was read, or deleted, and the revision of its change |
/// | `revision` | the one in the response's header |
package enum HistoryFile {
    private struct Row: Codable {
        var client: Int
        var key: Int
        var action: String
        var value: UInt64?
        var expected: UInt64?
        var call: Int64
        var `return`: Int64?
        var succeeded: Bool?
        var found: UInt64?
        var foundRevision: Int64?
        var revision: Int64?
    }

    package struct Malformed: Error, CustomStringConvertible {
        /// The number of the malformed line, counted from 1.
        package var line: Int
        package var reason: String
        package var description: String { "line \(line): \(reason)" }
    }

    /// Parses the text of a history file.
    /// - Throws: ``Malformed`` for the first invalid line.
    package static func read(_ text: String) throws -> [KeyOperation] {
        let decoder = JSONDecoder()
        var operations: [KeyOperation] = []
        for (number, line) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated() {
            if line.allSatisfy(\.isWhitespace) { continue }
            do {
                operations.append(try operation(decoder.decode(Row.self, from: Data(line.utf8))))
            } catch let error as Malformed {
                throw Malformed(line: number + 1, reason: error.reason)
            } catch {
                throw Malformed(line: number + 1, reason: "no operation: \(error)")
            }
        }
        return operations
    }

    private static func operation(_ row: Row) throws -> KeyOperation {
        func value() throws -> UInt64 {
            guard let value = row.value else { throw Malformed(line: 0, reason: "`\(row.action)` needs a `value`") }
            return value
        }
        let action: KeyOperation.Action =
            switch row.action {
            case "get": .get
            case "put": .put(try value())
            case "delete": .delete
            case "swap": .compareAndSwap(expected: row.expected, new: try value())
            default: throw Malformed(line: 0, reason: "unknown action `\(row.action)`")
            }
        var operation = KeyOperation(client: row.client, key: row.key, action: action, call: row.call)
        guard let time = row.return else { return operation }
        guard time >= row.call else { throw Malformed(line: 0, reason: "it returns before it is called") }
        let found = row.found.map { SeenValue($0, modRevision: row.foundRevision) }
        let answer: KeyOperation.Answer =
            switch action {
            case .get: .read(found)
            case .put: .put
            case .delete: .deleted(found)
            case .compareAndSwap: row.succeeded ?? false ? .swapped : .refused(found)
            }
        operation.completion = .init(time: time, answer: answer, revision: row.revision)
        return operation
    }

    package static func write(_ history: [KeyOperation]) throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        return try history.map { String(decoding: try encoder.encode(row($0)), as: UTF8.self) + "\n" }.joined()
    }

    private static func row(_ operation: KeyOperation) -> Row {
        let (name, expected): (String, UInt64?) =
            switch operation.action {
            case .get: ("get", nil)
            case .put: ("put", nil)
            case .delete: ("delete", nil)
            case .compareAndSwap(let expected, _): ("swap", expected)
            }
        var row = Row(
            client: operation.client, key: operation.key, action: name, value: operation.writtenValue,
            expected: expected, call: operation.call)
        guard let completion = operation.completion else { return row }
        row.return = completion.time
        row.revision = completion.revision
        if case .compareAndSwap = operation.action { row.succeeded = completion.answer == .swapped }
        if case .some(.some(let seen)) = operation.seen {
            row.found = seen.value
            row.foundRevision = seen.modRevision
        }
        return row
    }
}
