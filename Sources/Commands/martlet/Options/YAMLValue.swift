internal import Base
internal import FoundationEssentials

/// A YAML document with the meaning that etcd's library gives it: YAML 1.1, without aliases and merge keys.
enum YAMLValue {
    enum Scalar: Equatable {
        case null
        case bool(Bool)
        /// In decimal. A float without a fraction counts, as it does in the JSON that etcd converts to.
        case integer(String)
        case text
    }

    /// With its text as written.
    case scalar(Scalar, String)
    case sequence([YAMLValue])
    case mapping([String: YAMLValue])
}

/// What a YAML text means, and all that is written in it.
struct YAMLText {
    /// A key as it is written, whether or not it takes effect.
    struct Key {
        /// The keys of the enclosing mappings, and its own.
        var path: [String]
        var line: Int
        var value: YAMLValue
        /// Whether it stands below an anchor that is used elsewhere.
        var isTemplate: Bool = false
    }

    /// The first document, which alone counts in etcd. An empty one is null.
    let root: YAMLValue
    /// Those of all documents. An alias has the keys of its anchor at its own place.
    let keys: [Key]

    init(parsing text: String) throws(ValueError) {
        var composer: Composer = Composer(events: try YAMLEvent.parse(text)[...])
        root = try composer.next(depth: 0) ?? .scalar(.null, "")
        while try composer.next(depth: 0) != nil {}
        keys = composer.keys
    }
}

private struct Composer {
    /// Bounds the recursion; a configuration has four levels.
    private static let depthLimit: Int = 100
    /// Bounds the memory, which aliases of aliases multiply.
    private static let keyLimit: Int = 200_000
    private static let standardTag: String = "tag:yaml.org,2002:"

    var events: ArraySlice<(event: YAMLEvent, line: Int)>
    /// Each with the positions of its keys in `keys`, and the length of its own path.
    var anchors: [String: (value: YAMLValue, keys: Range<Int>, depth: Int)] = [:]
    var keys: [YAMLText.Key] = []
    /// The keys of the mappings around the next event.
    var path: [String] = []

    /// - Returns: nil at the end of the enclosing sequence or mapping.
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

    /// What is written later wins. In etcd that holds for a merge, too, although YAML prefers the mapping's own keys.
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
            // Of several mappings the first one wins.
            let sources: [YAMLValue] = if case .sequence(let items) = value { items.reversed() } else { [value] }
            for source in sources {
                guard case .mapping(let inner) = source else {
                    throw ValueError("line \(line): << takes a mapping or a list of mappings")
                }
                pairs.merge(inner) { $1 }
            }
        }
        // What is merged in is a default. To override that is no slip.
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
        // Swift also reads hexadecimal floats and names such as "inf".
        guard digits.allSatisfy("0123456789+-.eE".contains), let float = Double(digits),
            let number = Int128(exactly: float)
        else { return .text }
        return .integer("\(number)")
    }
}
