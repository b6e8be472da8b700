internal import Base
internal import FoundationEssentials

/// A YAML value as etcd's library interprets it: by the rules of YAML 1.1, with aliases and merge keys resolved.
enum YAMLValue {
    enum Scalar: Equatable {
        case null
        case bool(Bool)
        /// An integer, as decimal text. A float without a fraction is an integer too, as in the JSON to which etcd
        /// converts the file.
        case integer(String)
        case text
    }

    /// A scalar's resolved type, and its text as written.
    case scalar(Scalar, String)
    case sequence([YAMLValue])
    case mapping([String: YAMLValue])
}

/// A parsed YAML file. It has the value that takes effect, and also every key that is written in the file, so that
/// ignored keys can be found.
struct YAMLText {
    /// A key as it is written, whether or not it takes effect.
    struct Key {
        /// The keys of the enclosing mappings, followed by this key.
        var path: [String]
        var line: Int
        var value: YAMLValue
        /// Whether the key is inside an anchor that an alias uses elsewhere.
        var isTemplate: Bool = false
    }

    /// The first document, which is the only one that etcd reads. An empty document is null.
    let root: YAMLValue
    /// The keys of all documents. An alias repeats the keys of its anchor at the alias's own path.
    let keys: [Key]

    init(parsing text: String) throws(ValueError) {
        var composer: Composer = Composer(events: try YAMLEvent.parse(text)[...])
        root = try composer.next(depth: 0) ?? .scalar(.null, "")
        while try composer.next(depth: 0) != nil {}
        keys = composer.keys
    }
}

/// Builds `YAMLValue`s from libyaml's events. It resolves aliases and merge keys, and records every key that it sees.
private struct Composer {
    /// The maximum nesting depth, which bounds the recursion. A real configuration has four levels.
    private static let depthLimit: Int = 100
    /// The maximum number of keys, which bounds the memory that nested aliases can take.
    private static let keyLimit: Int = 200_000
    private static let standardTag: String = "tag:yaml.org,2002:"

    var events: ArraySlice<(event: YAMLEvent, line: Int)>
    /// For each anchor: its value, the positions of its keys in `keys`, and the length of its own path.
    var anchors: [String: (value: YAMLValue, keys: Range<Int>, depth: Int)] = [:]
    var keys: [YAMLText.Key] = []
    /// The keys of the mappings around the next event.
    var path: [String] = []

    /// Consumes and returns the next value, or returns nil at the end of the enclosing sequence or mapping.
    mutating func next(depth: Int) throws(ValueError) -> YAMLValue? {
        guard let (event, line) = events.popFirst() else { return nil }
        guard depth < Self.depthLimit else { throw ValueError("line \(line): more than \(Self.depthLimit) levels") }
        let firstKey: Int = keys.count
        func record(_ value: YAMLValue, as anchor: String?) -> YAMLValue {
            if let anchor { anchors[anchor] = (value, firstKey..<keys.count, path.count) }
            return value
        }
        switch event {
        case .end: return nil
        case .alias(let name):
            guard let anchor = anchors[name] else {
                throw ValueError("line \(line): an alias without an anchor; quote a value that begins with *")
            }
            guard keys.count < Self.keyLimit else { throw ValueError("line \(line): too many aliases") }
            for position in anchor.keys {
                let key: YAMLText.Key = keys[position]
                keys.append(
                    YAMLText.Key(path: path + key.path.dropFirst(anchor.depth), line: key.line, value: key.value))
                keys[position].isTemplate = true
            }
            return anchor.value
        case .scalar(let text, let isPlain, let tag, let anchor):
            return record(try Self.scalar(text, isPlain: isPlain, tag: tag, line: line), as: anchor)
        case .sequence(let anchor):
            var items: [YAMLValue] = []
            while let item = try next(depth: depth + 1) { items.append(item) }
            return record(.sequence(items), as: anchor)
        case .mapping(let anchor):
            let pairs: [String: YAMLValue] = try pairs(depth: depth + 1)
            return record(.mapping(pairs), as: anchor)
        }
    }

    /// Consumes the pairs of a mapping. A later pair overrides an earlier one. As in etcd, that also holds for a merge
    /// (`<<`), although YAML prefers the mapping's own keys.
    private mutating func pairs(depth: Int) throws(ValueError) -> [String: YAMLValue] {
        var pairs: [String: YAMLValue] = [:]
        var merged: [Int] = []
        while let (event, line) = events.first, let key = try next(depth: depth) {
            guard case .scalar(_, let name) = key else { throw ValueError("line \(line): a key is no text") }
            var isMerge: Bool = false
            if case .scalar("<<", let isPlain, let tag, _) = event {
                isMerge = isPlain || tag == Self.standardTag + "merge"
            }
            let outer = path
            let firstKey = keys.count
            if !isMerge { path.append(name) }
            defer { path = outer }
            guard let value = try next(depth: depth) else { break }
            guard isMerge else {
                pairs[name] = value
                keys.append(YAMLText.Key(path: path, line: line, value: value))
                continue
            }
            merged += (firstKey..<keys.count).filter { keys[$0].path.count == path.count + 1 }
            // If several mappings are merged, the first one wins, so they are applied in reverse.
            let sources: [YAMLValue] = if case .sequence(let items) = value { items.reversed() } else { [value] }
            for source in sources {
                guard case .mapping(let inner) = source else {
                    throw ValueError("line \(line): << takes a mapping or a list of mappings")
                }
                pairs.merge(inner) { $1 }
            }
        }
        // Keys that came from a merge (`<<`) are defaults, so overriding one is no mistake. Record the final value for
        // each such key, so that it is not reported as ignored.
        for position in merged {
            if let value = keys[position].path.last.flatMap({ pairs[$0] }) { keys[position].value = value }
        }
        return pairs
    }

    private static func scalar(_ text: String, isPlain: Bool, tag: String?, line: Int) throws(ValueError) -> YAMLValue {
        switch tag {
        case nil: return .scalar(isPlain ? resolve(text) : .text, text)
        case standardTag + "bool", standardTag + "int", standardTag + "float", standardTag + "null":
            return .scalar(resolve(text), text)
        case standardTag + "binary":
            guard let data = Data(base64Encoded: text, options: .ignoreUnknownCharacters) else {
                throw ValueError("line \(line): a !!binary value is not Base64")
            }
            return .scalar(.text, String(decoding: data, as: UTF8.self))
        default: return .scalar(.text, text)
        }
    }

    private static func resolve(_ text: String) -> YAMLValue.Scalar {
        switch text {
        case "", "~", "null", "Null", "NULL": return .null
        case "y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON": return .bool(true)
        case "n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF": return .bool(false)
        default: break
        }
        guard !text.hasPrefix("_") else { return .text }
        let digits: String = text.filter { $0 != "_" }
        if let number = GoLiteral.integer(digits, as: Int128.self) { return .integer("\(number)") }
        // Check the characters first, because `Double` also parses hexadecimal floats and names such as "inf".
        guard digits.allSatisfy("0123456789+-.eE".contains), let float = Double(digits),
            let number = Int128(exactly: float)
        else { return .text }
        return .integer("\(number)")
    }
}
