/// What the project's style asks of every Swift file and a machine can see.
enum CodeRules {
    static let longestLine = 120

    /// Where memory may be touched without the compiler's protection.
    static func mayBeUnsafe(_ path: String) -> Bool {
        ["Sources/Support/POSIX/", "Sources/Support/PlatformLinux/", "Sources/Network/HTTP2/"]
            .contains { path.hasPrefix($0) }
            || unsafeFiles.contains(path)
    }

    /// One file each: the boundary between bytes on disk and the module's own types, and the checksum's inner loop.
    static let unsafeFiles: Set<String> = [
        "Sources/Support/Base/CRC32C.swift",
        // Copies between spans, numbers and arrays.
        "Sources/Support/Base/ByteOrder.swift",
        // The protocol's `base` is what a mapping is.
        "Sources/Support/Platform/Disk.swift",
        // The address of a socket.
        "Sources/Network/Connections/PortReservation.swift", "Sources/Network/ClientAPI/Audit/CallOrigin.swift",
        // The descriptor of a channel.
        "Sources/Network/Connections/CloseOnExec.swift",
        // The bytes of a key, for `Hasher`.
        "Sources/Operations/Operations/DatabaseFile+Inspection.swift",
        // The streams of zlib and zstd.
        "Sources/Support/Gzip/Gzip.swift", "Sources/Support/Gzip/Inflater.swift",
        "Sources/Backup/Streams/ZstdStream.swift",
        // The bytes of a key of swift-crypto.
        "Sources/Backup/Streams/AgeHeader.swift",
        // Hashes all bytes of a key at once.
        "Sources/Client/MartletClient/Keys/ByteString.swift",
        // The C library's stream and `posix_spawn`.
        "Sources/Commands/martletctl/Input/StandardInput.swift", "Sources/Commands/martletctl/Input/Processes.swift",
        // libyaml's parser and events.
        "Sources/Commands/martlet/Options/YAMLEvents.swift",
    ]

    /// What may have one file of its own choice with unsafe pointers.
    static let modulesWithOneUnsafeFile: Set<String> = ["WAL", "Bolt"]

    static let unsafeNames = [
        "UnsafePointer", "UnsafeMutablePointer", "UnsafeRawPointer", "UnsafeMutableRawPointer", "UnsafeBufferPointer",
        "UnsafeMutableBufferPointer", "UnsafeRawBufferPointer", "UnsafeMutableRawBufferPointer", "Unmanaged",
        "OpaquePointer", "withUnsafe", "unsafeBitCast", "assumingMemoryBound", "unsafeDowncast", "_unsafe",
        "unsafelyUnwrapped",
    ]

    static let uncheckedNames = ["@unchecked Sendable", "nonisolated(unsafe)"]

    /// How far above a use its `// SAFETY:` line may stand; and below, for the head of a type.
    static let safetyAbove = 15
    static let safetyBelow = 8

    static func findings(_ file: SourceText) -> [Finding] {
        var found: [Finding] = []
        func report(_ line: Int, _ message: String) {
            found.append(Finding(path: file.path, line: line, message: message))
        }
        for (index, line) in file.lines.enumerated() {
            let number = index + 1
            // Text in a literal is as long as it is: messages that have to agree with etcd's, data of tests.
            let width = (line.comment.isEmpty ? line.code : line.text).unicodeScalars.count
            if width > longestLine { report(number, "\(width) columns") }
            for word in ["TO" + "DO", "FIX" + "ME", "XX" + "X:"] where line.comment.has(word) {
                report(number, "\(word): do it, or write an issue")
            }
            for name in ["fatalError(", "try!", "as!", "@testable"] where line.code.has(name) {
                report(number, "`\(name)`")
            }
            if line.code.has("await"), line.code.contains(/(return|\{|\bin) \([^(){}]*, [^{}]*\bawait\b[^{}]*\)/) {
                report(number, "`await` inside a returned tuple, whose earlier parts Swift 6.3 loses when it optimises")
            }
            if let path = machinePath(line.text) { report(number, "a path of one machine: \(path)") }
            let unchecked = uncheckedNames.first { line.code.has($0) }
            let pointer = unsafeNames.first { line.code.has($0) }
            if let name = unchecked ?? pointer, !file.isTest, !hasSafetyLine(file, near: index) {
                report(number, "`\(name)` without a `// SAFETY:` line within \(safetyAbove) lines above")
            }
            if let name = pointer, !file.isTest, !mayBeUnsafe(file.path),
                !modulesWithOneUnsafeFile.contains(file.target)
            {
                report(number, "`\(name)` outside the files that may be unsafe")
            }
        }
        return found + suitesWithoutOwnProcess(file)
    }

    /// The helpers that show that a suite waits for other threads or processes, or measures its whole process.
    static let ownProcessNames: [String] = ["becomesTrue", "TestServer", "withServer", "ProcessorTime.ofProcess"]

    /// Reports the suites that would fail at random under a plain `swift test`, which CI does not run.
    private static func suitesWithoutOwnProcess(_ file: SourceText) -> [Finding] {
        guard let suite = file.lines.firstIndex(where: { $0.code.has("@Suite") }),
            !file.lines.contains(where: { $0.code.has(".needsOwnProcess") }),
            let name = ownProcessNames.first(where: { name in file.lines.contains { $0.code.has(name) } })
        else { return [] }
        return [Finding(path: file.path, line: suite + 1, message: "a suite with `\(name)` lacks `.needsOwnProcess`")]
    }

    /// A module that may have one unsafe file has at most one.
    static func unsafeFileCounts(_ files: [SourceText]) -> [Finding] {
        modulesWithOneUnsafeFile.sorted().compactMap { module in
            let unsafe = files.filter { file in
                file.target == module
                    && file.lines.contains { line in unsafeNames.contains { line.code.has($0) } }
            }
            guard unsafe.count > 1 else { return nil }
            let names = unsafe.map(\.path).sorted().joined(separator: ", ")
            return Finding(path: module, line: 0, message: "more than one unsafe file: \(names)")
        }
    }

    private static func hasSafetyLine(_ file: SourceText, near index: Int) -> Bool {
        let range = max(0, index - safetyAbove)...min(file.lines.count - 1, index + safetyBelow)
        return file.lines[range].contains { $0.comment.has("SAFETY:") }
    }

    /// A path that exists on somebody's machine only.
    static func machinePath(_ text: String) -> String? {
        for root in ["/wo" + "rk/", "/ro" + "ot/", "/ho" + "me/", "/Us" + "ers/"] {
            guard text.has(root), let at = text.firstRange(of: root) else { continue }
            let before = at.lowerBound == text.startIndex ? " " : text[text.index(before: at.lowerBound)]
            if before.isLetter || before.isNumber || "._-}".contains(before) { continue }
            return root
        }
        return nil
    }
}
