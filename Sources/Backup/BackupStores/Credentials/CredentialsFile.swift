internal import Base

/// The profiles in AWS's shared credentials file.
///
/// AWS's tools disagree about this format, and a file is accepted if it works with botocore or with the SDK for Go.
/// Only the latter removes quotes around a value, and a comment behind it.
package struct CredentialsFile {
    /// The section whose settings botocore adds to every profile. It is not the profile `default`.
    private static let sharedSection: String = "DEFAULT"

    private var sections: [String: [String: String]] = [:]

    /// Parses the text of a file. Lines that are neither a section's header nor a setting are skipped, and the last of
    /// several settings with one name counts.
    package init(_ text: String) {
        var section: String?
        // A setting without a value, such as `s3 =`, owns the lines below it that are indented further.
        var indentOfOwner: Int?
        for line in text.trimmingPrefix("\u{FEFF}").split(whereSeparator: \.isNewline) {
            let indent: Int = line.prefix(while: \.isWhitespace).count
            let content: Substring = line.dropFirst(indent)
            guard let first = content.first, !Self.beginsComment(first) else { continue }
            if first == "[" {
                section = content.firstIndex(of: "]").map { String(content[..<$0].dropFirst()).trimmingWhitespace }
                if let section { sections[section] = sections[section] ?? [:] }
                indentOfOwner = nil
                continue
            }
            guard let section, indent <= indentOfOwner ?? indent,
                let separator = content.firstIndex(where: { $0 == "=" || $0 == ":" })
            else { continue }
            let name: String = String(content[..<separator]).trimmingWhitespace.uppercased()
            let value: String = Self.value(in: String(content[separator...].dropFirst()).trimmingWhitespace)
            sections[section]?[name] = value
            indentOfOwner = value.isEmpty ? indent : nil
        }
    }

    /// Returns the settings of a profile that are not empty, with their names in upper case.
    package func settings(of profile: String) -> [String: String] {
        guard let own = sections[profile] else { return [:] }
        return (sections[Self.sharedSection] ?? [:]).merging(own) { $1 }.filter { !$0.value.isEmpty }
    }

    private static func beginsComment(_ character: Character) -> Bool { character == "#" || character == ";" }

    /// Removes the quotes and the comment from the trimmed text that follows a setting's separator.
    private static func value(in text: String) -> String {
        if let quote = text.first, quote == "\"" || quote == "'" {
            for end in text.indices.dropFirst() where text[end] == quote {
                let next: Character? = text[end...].dropFirst().first { !$0.isWhitespace }
                if next.map(beginsComment) ?? true { return String(text[..<end].dropFirst()) }
            }
        }
        // Stores other than AWS allow `#` and `;` in a secret. So a comment needs white space before it, or, in the
        // place of the whole value, behind its first character.
        if let first = text.first, beginsComment(first), text.dropFirst().first?.isWhitespace ?? true { return "" }
        let comment: String.Index? = text.indices.dropFirst().first { index in
            beginsComment(text[index]) && text[text.index(before: index)].isWhitespace
        }
        return String(text[..<(comment ?? text.endIndex)]).trimmingWhitespace
    }
}
