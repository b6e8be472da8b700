/// Finds the blocks of a PEM file as Go does, ignoring any text between the blocks and any white space inside them.
package enum PEMBlocks {
    private static let lineLength: Int = 64

    /// Returns each block in the strict form of RFC 7468. A block without an END line is reduced to its BEGIN line, so
    /// that no parser accepts a half-written file.
    package static func all(in bytes: [UInt8]) -> [String] {
        var blocks: [String] = []
        var open: (begin: String, body: [UInt8])?
        for line in bytes.split(separator: UInt8(ascii: "\n")) {
            if line.starts(with: "-----BEGIN ".utf8) {
                if let open { blocks.append(open.begin) }
                open = (boundary(line), [])
            } else if line.starts(with: "-----END ".utf8), let (begin, body) = open.take() {
                // A block with headers is an encrypted key, which is not supported.
                if body.contains(UInt8(ascii: ":")) { continue }
                let lines: [String] = stride(from: 0, to: body.count, by: lineLength).map {
                    String(decoding: body[$0...].prefix(lineLength), as: UTF8.self) + "\n"
                }
                blocks.append(begin + lines.joined() + boundary(line))
            } else {
                open?.body += line.filter { !isSpace($0) }
            }
        }
        return blocks + (open.map { [$0.begin] } ?? [])
    }

    /// Returns the first block that holds a key or a certificate. It skips the parameters that `openssl ecparam` writes
    /// before the key.
    package static func first(in bytes: [UInt8]) -> String? {
        all(in: bytes).first { !$0.hasPrefix("-----BEGIN EC PARAMETERS-----") }
    }

    /// Returns a PEM block, followed by copies of it that are relabelled as each kind of key. The caller tries them in
    /// turn, because Go detects the kind of a key from its content and ignores the label.
    package static func underEachLabelOfKeys(_ block: String) -> [String] {
        let lines: [Substring] = block.split(separator: "\n")
        let body: String = lines.dropFirst().dropLast().joined(separator: "\n")
        return [block]
            + ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY", "PUBLIC KEY", "RSA PUBLIC KEY"].map {
                "-----BEGIN \($0)-----\n\(body)\n-----END \($0)-----\n"
            }
    }

    private static func boundary(_ line: ArraySlice<UInt8>) -> String {
        String(decoding: line.dropLast(line.reversed().prefix(while: isSpace).count), as: UTF8.self) + "\n"
    }

    private static func isSpace(_ byte: UInt8) -> Bool { " \t\r".utf8.contains(byte) }
}
