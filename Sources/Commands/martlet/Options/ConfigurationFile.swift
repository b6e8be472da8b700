package import Base
internal import MartletPlatformLinux
internal import Platform

/// Reads the file of `--config-file`, which is YAML or JSON, and turns it into entries for flags.
package enum ConfigurationFile {
    /// A key of the file with its value. The key need not name a setting. Nested keys are joined with dots, and keep
    /// their spelling.
    struct Entry {
        var key: String
        var node: YAMLValue

        /// The flag that the key names, if any. As in etcd, keys match in any letter case.
        var flag: Flag? { FlagTable.flag(fileKey: key.lowercased()) }

        /// Returns the entry's value for `flag` and its text for messages, or nil if the entry keeps the default.
        /// - Parameter origin: the key and the file, for error messages.
        /// - Throws: if the value's type does not match the flag's kind.
        func value(for flag: Flag, origin: String) throws(ValueError) -> (value: FlagValue, text: String)? {
            let text: String
            switch (node, flag.kind) {
            // etcd expects a string for `cors` and `host-whitelist`, and a YAML sequence for the other allow-lists. It
            // refuses a value of the wrong type. So an empty value of the wrong type is an error here too: treating it
            // as unset would select the default, which allows more.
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
                // List items are not split at commas. Otherwise an allowed common name that contains a comma would
                // admit two other names.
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

    /// Parses the text of a configuration file.
    /// - Parameter path: the file's path, for error messages.
    static func parse(_ text: String, path: String) throws(ValueError) -> YAMLText {
        do throws(ValueError) { return try YAMLText(parsing: text) } catch {
            throw ValueError("error converting YAML to JSON: \(path): \(error)")
        }
    }

    /// Returns an entry for each key that has a value. If two entries are for the same setting, the later one wins.
    /// - Parameter path: the file's path, for error messages.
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
        // If a key appears in several letter cases, etcd reads the spellings in byte order, and the last one wins. etcd
        // ignores a dotted key such as `a.b`. Such a key sorts first here, so that it cannot override the nested form.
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
            // A section that is not a mapping is an error. Ignoring it would leave a port without the protection that
            // the section was meant to give.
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

    /// Whether an empty string or list in a file keeps the default, as in etcd. Templates write such values for unset
    /// settings.
    fileprivate var takesEmptyForDefault: Bool {
        switch kind {
        case .choice, .gates, .urls, .urlsOrNone: true
        case .text, .list: ["auto-compaction-retention", "log-format", "log-outputs"].contains(name)
        case .bool, .unsigned, .unsigned32, .signed, .duration, .allowList: false
        }
    }
}

extension ConfigurationFile {
    /// The maximum size of a configuration file in bytes, which is far more than any configuration needs.
    private static let sizeLimit: Int = 1 << 20

    /// Reads the text of the file or pipe at `path`. The errors have etcd's texts.
    package static func read(_ path: String) throws(ValueError) -> String {
        let bytes: [UInt8]
        do throws(DiskError) { bytes = try LinuxDisk().contents(of: path, limit: sizeLimit + 1) } catch {
            throw ValueError("open \(path): \(error.reason.text)")
        }
        guard bytes.count <= sizeLimit else { throw ValueError("\(path): more than \(sizeLimit) bytes") }
        return try text(of: bytes, path: path)
    }

    /// Decodes the file as UTF-8, or as UTF-16 if it starts with a byte order mark, as files from Windows tools do.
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
