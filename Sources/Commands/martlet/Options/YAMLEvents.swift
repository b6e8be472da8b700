internal import Base
internal import CMartletLibYAML

/// One event from libyaml's parser. etcd's YAML parser is a port of that library.
enum YAMLEvent {
    case scalar(String, isPlain: Bool, tag: String?, anchor: String?)
    case alias(String)
    case sequence(anchor: String?)
    case mapping(anchor: String?)
    /// The end of the innermost sequence or mapping.
    case end

    /// Parses a YAML text into events, in which each document appears as one value.
    /// - Returns: each event with its line number, counted from 1.
    /// - Throws: an error with the line number and the cause, but none of the text, which may hold passwords.
    static func parse(_ text: String) throws(ValueError) -> [(event: YAMLEvent, line: Int)] {
        // SAFETY: libyaml keeps pointers to the parser and the input; both live until the parser is deleted.
        let parser: UnsafeMutablePointer<yaml_parser_t> = .allocate(capacity: 1)
        let input: UnsafeMutableBufferPointer<UInt8> = .allocate(capacity: text.utf8.count + 1)
        defer {
            parser.deallocate()
            input.deallocate()
        }
        _ = input.initialize(fromContentsOf: text.utf8)
        guard yaml_parser_initialize(parser) == 1 else { throw ValueError("out of memory") }
        defer { yaml_parser_delete(parser) }
        yaml_parser_set_input_string(parser, input.baseAddress, text.utf8.count)
        var events: [(event: YAMLEvent, line: Int)] = []
        while true {
            var event: yaml_event_t = yaml_event_t()
            guard yaml_parser_parse(parser, &event) == 1 else { throw problem(parser.pointee, in: text) }
            defer { yaml_event_delete(&event) }
            if event.type == YAML_STREAM_END_EVENT { return events }
            if let converted = YAMLEvent(event) { events.append((converted, event.start_mark.line + 1)) }
        }
    }

    private init?(_ event: yaml_event_t) {
        switch event.type {
        case YAML_SCALAR_EVENT:
            // SAFETY: the event owns `length` bytes at `value` until it is deleted.
            let bytes: UnsafeBufferPointer<UInt8> = .init(
                start: event.data.scalar.value, count: event.data.scalar.length)
            self = .scalar(
                String(decoding: bytes, as: UTF8.self), isPlain: event.data.scalar.plain_implicit != 0,
                tag: event.data.scalar.tag.map { String(cString: $0) },
                anchor: event.data.scalar.anchor.map { String(cString: $0) })
        case YAML_ALIAS_EVENT: self = .alias(String(cString: event.data.alias.anchor))
        case YAML_SEQUENCE_START_EVENT:
            self = .sequence(anchor: event.data.sequence_start.anchor.map { String(cString: $0) })
        case YAML_MAPPING_START_EVENT:
            self = .mapping(anchor: event.data.mapping_start.anchor.map { String(cString: $0) })
        case YAML_SEQUENCE_END_EVENT, YAML_MAPPING_END_EVENT: self = .end
        default: return nil
        }
    }

    private static func problem(_ parser: yaml_parser_t, in text: String) -> ValueError {
        // libyaml's reader, which checks the character encoding, reports a byte offset instead of a line.
        let line: Int =
            parser.error == YAML_READER_ERROR
            ? text.utf8.prefix(parser.problem_offset).count { $0 == UInt8(ascii: "\n") } : parser.problem_mark.line
        return ValueError("line \(line + 1): \(parser.problem.map { String(cString: $0) } ?? "out of memory")")
    }
}
