package import Base
internal import MartletPlatformLinux
internal import Platform

/// The entries of a configuration file in YAML, of which JSON is a part.
package enum ConfigurationFile {
    /// A setting, or a key that names none; its key is its path as written, joined with dots.
    struct Entry {
        var key: String
        var node: YAMLValue

        /// etcd's keys match in any letter case.
        var flag: Flag? { FlagTable.flag(fileKey: key.lowercased()) }

        /// The value, and its text for messages; nil if it leaves the default.
        /// - Parameter origin: key and file, for errors.
        /// - Throws: if the value's type does not match the flag's kind.
        func value(for flag: Flag, origin: String) throws(ValueError) -> (value: FlagValue, text: String)? {
            let text: String
            switch (node, flag.kind) {
            // etcd takes a text for the lists about browsers, and a sequence for the others. It refuses the other form,
            // so an empty one of these must not pass for the default, which allows more.
            case (.scalar(_, ""), .allowList) where flag.concernsBrowsers: return nil
            case (.scalar(_, ""), .allowList):
                throw ValueError("\(origin) is empty; name what is allowed, or remove the key")
            case (.sequence(let items), .allowList) where items.isEmpty && flag.concernsBrowsers:
                throw ValueError("\(origin) is empty; name what is allowed, or remove the key")
            case (.scalar(_, ""), _) where flag.takesEmptyForDefault: return nil
            case (.scalar(.bool(let value), _), .bool): text = "\(value)"
            case (.scalar(.integer(let number), _), .unsigned), (.scalar(.integer(let number), _), .unsigned32),
                (.scalar(.integer(let number), _), .signed):
                text = number
            // A plain number is nanoseconds, which is how etcd's files write durations.
            case (.scalar(.integer(let number), _), .duration): text = number + "ns"
            case (.scalar(.text, let written), .duration): text = written
            case (.scalar(_, let written), .bool), (.scalar(_, let written), .unsigned),
                (.scalar(_, let written), .unsigned32), (.scalar(_, let written), .signed),
                (.scalar(_, let written), .duration):
                throw ValueError("\(origin) should be \(flag.kind.name), found \(written.debugDescription)")
            case (.scalar(_, let written), _): text = written
            case (.sequence(let items), .list), (.sequence(let items), .allowList):
                if items.isEmpty, flag.takesEmptyForDefault { return nil }
                // An item stays whole: split at a comma, an allowed common name would admit two others.
                let texts: [String] = try Self.texts(of: items, origin: origin)
                return (.list(texts), texts.joined(separator: ","))
            case (.sequence(let items), .gates), (.sequence(let items), .urls), (.sequence(let items), .urlsOrNone),
                (.sequence(let items), .text):
                text = try Self.texts(of: items, origin: origin).joined(separator: ",")
            case (.sequence, _): throw ValueError("\(origin) should be \(flag.kind.name), found a list")
            case (.mapping, _): throw ValueError("\(origin) should be \(flag.kind.name), found a mapping")
            }
            return (try flag.parse(text, origin: origin), text)
        }

        private static func texts(of items: [YAMLValue], origin: String) throws(ValueError) -> [String] {
            try items.map { item throws(ValueError) in
                guard case .scalar(let kind, let text) = item else {
                    throw ValueError("\(origin) should be a list of texts, found a list or mapping in it")
                }
                return kind == .null ? "" : text
            }
        }
    }

    /// - Parameter path: of the file, for errors.
    static func parse(_ text: String, path: String) throws(ValueError) -> YAMLText {
        do throws(ValueError) { return try YAMLText(parsing: text) } catch {
            throw ValueError("error converting YAML to JSON: \(path): \(error)")
        }
    }

    /// The keys that have a value. Of two entries for one setting the later one wins.
    /// - Parameter path: of the file, for errors.
    static func entries(of root: YAMLValue, path: String) throws(ValueError) -> [Entry] {
        if case .scalar(.null, _) = root { return [] }
        guard case .mapping(let pairs) = root else {
            throw ValueError("the configuration file \(path) is no mapping of keys")
        }
        return try entries(of: pairs, below: "", path: path)
    }

    private static func entries(
        of pairs: [String: YAMLValue], below prefix: String, path: String
    ) throws(ValueError) -> [Entry] {
        // etcd reads the spellings of a key in the order of their bytes. It ignores a path that is written with dots,
        // so that one must not override a section.
        let sorted: [(key: String, value: YAMLValue)] = pairs.sorted {
            ($0.key.contains(".") ? 0 : 1, $0.key) < ($1.key.contains(".") ? 0 : 1, $1.key)
        }
        var found: [Entry] = []
        for (name, node) in sorted {
            let key: String = prefix + name
            if case .scalar(.null, _) = node { continue }
            guard FlagTable.fileSections.contains(key.lowercased()) else {
                found.append(Entry(key: key, node: node))
                continue
            }
            // Ignoring it would leave a port without the protection that the section was meant to give.
            guard case .mapping(let inner) = node else {
                throw ValueError("\"\(key)\" in configuration file \(path) should be a mapping of keys")
            }
            found += try entries(of: inner, below: key + ".", path: path)
        }
        return found
    }
}

extension Flag {
    fileprivate var concernsBrowsers: Bool { name == "cors" || name == "host-whitelist" }

    /// Whether an empty text or list in a file leaves the default, as in etcd. Templates write these for what is unset.
    fileprivate var takesEmptyForDefault: Bool {
        switch kind {
        case .choice, .gates, .urls, .urlsOrNone: true
        case .text, .list: ["auto-compaction-retention", "log-format", "log-outputs"].contains(name)
        case .bool, .unsigned, .unsigned32, .signed, .duration, .allowList: false
        }
    }
}

extension ConfigurationFile {
    /// Maximum size in bytes, far more than any configuration needs.
    private static let sizeLimit: Int = 1 << 20

    /// The text of the file or pipe at `path`; with etcd's error texts.
    package static func read(_ path: String) throws(ValueError) -> String {
        let bytes: [UInt8]
        do throws(DiskError) { bytes = try LinuxDisk().contents(of: path, limit: sizeLimit + 1) } catch {
            throw ValueError("open \(path): \(error.reason.text)")
        }
        guard bytes.count <= sizeLimit else { throw ValueError("\(path): more than \(sizeLimit) bytes") }
        return try text(of: bytes, path: path)
    }

    /// UTF-8, or UTF-16 behind a byte order mark, which Windows' tools write.
    private static func text(of bytes: [UInt8], path: String) throws(ValueError) -> String {
        let isLittleEndian: Bool = bytes.starts(with: [0xFF, 0xFE])
        var text: String? = String(validating: bytes, as: UTF8.self)
        if isLittleEndian || bytes.starts(with: [0xFE, 0xFF]), bytes.count.isMultiple(of: 2) {
            let units: [UInt16] = stride(from: 2, to: bytes.count, by: 2).map { index in
                let unit: UInt16 = UInt16(bytes[index]) << 8 | UInt16(bytes[index + 1])
                return isLittleEndian ? unit.byteSwapped : unit
            }
            text = String(validating: units, as: UTF16.self)
        }
        guard let text else { throw ValueError("\(path): not UTF-8 text, nor UTF-16 with a byte order mark") }
        return text
    }
}
