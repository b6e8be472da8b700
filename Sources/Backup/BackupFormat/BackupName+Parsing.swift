internal import Base
internal import MartletBackend

// A month's backup has tens of thousands of file names, so each is parsed as bytes, in one pass.
extension BackupName {
    /// Parses a file name of any format, encrypted or not. Nil if it is not the name of a backup file.
    package init?(_ name: some StringProtocol) {
        var scanner: NameScanner = NameScanner(Array(name.utf8))
        guard let parsed = scanner.file() else { return nil }
        self = parsed
    }

    /// The start time of the history whose directory a path begins with.
    package static func history(of path: String) -> Int64? {
        var scanner: NameScanner = NameScanner(Array(path.utf8))
        return scanner.history()
    }

    /// The file that a path `HISTORY/FILE` ends with.
    package static func file(of path: String) -> BackupName? { parse(path: path)?.file }

    /// Nil unless the path is `HISTORY/FILE`.
    package static func parse(path: String) -> (history: Int64, file: BackupName)? {
        var scanner: NameScanner = NameScanner(Array(path.utf8))
        guard let history = scanner.history(), let file = scanner.file() else { return nil }
        return (history, file)
    }
}

/// Parses file names. It accepts each field only in the one spelling that a backup writes.
private struct NameScanner {
    private static let (history, changes): ([UInt8], [UInt8]) = (Array("history-".utf8), Array("changes".utf8))
    private static let (snapshot, mark): ([UInt8], [UInt8]) = (Array("snapshot".utf8), Array("mark".utf8))
    private static let (step, database): ([UInt8], [UInt8]) = (Array("step".utf8), Array(".db".utf8))
    private static let (zstd, gzip): ([UInt8], [UInt8]) = (Array(".zst".utf8), Array(".gz".utf8))
    private static let encrypted: [UInt8] = Array(BackupName.encrypted.utf8)

    private let bytes: [UInt8]
    private var offset: Int = 0

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    /// Reads the name of a history's directory, and the slash after it if the path goes on.
    mutating func history() -> Int64? {
        guard skip(Self.history), let start = time(), offset == bytes.count || skip("/") else { return nil }
        return start
    }

    /// Reads a file name, which must end the text.
    mutating func file() -> BackupName? {
        guard let name = stem(), skip(Self.zstd) || skip(Self.gzip) else { return nil }
        _ = skip(Self.encrypted)
        return offset == bytes.count ? name : nil
    }

    private mutating func stem() -> BackupName? {
        if skip(Self.changes) {
            guard let first = revision(), let last = revision(), first <= last else { return nil }
            guard skip("-") else { return BackupName(.changes, first...last, time: 0, link: nil) }
            guard let time = time(), let link = link() else { return nil }
            return BackupName(.changes, first...last, time: time, link: link)
        }
        if skip(Self.mark) {
            guard let last = revision(), skip("-"), let time = time(), let link = link() else { return nil }
            return BackupName(.mark, last...last, time: time, link: link)
        }
        if skip(Self.snapshot) {
            guard let last = revision(), skip("-"), let time = time() else { return nil }
            var (steps, found): (Int, ChainLink?) = (0, link())
            if found == nil, skip("-") {
                guard let number = stepNumber() else { return nil }
                (steps, found) = (number, link())
            }
            return skip(Self.database) ? BackupName(.snapshot, last...last, time: time, steps: steps, link: found) : nil
        }
        guard skip(Self.step), skip("-"), let steps = stepNumber(), let last = revision(), skip("-"), let from = time(),
            skip("-"), let to = time()
        else { return nil }
        return BackupName(.step, last...last, time: to, steps: steps, steppedFrom: from, link: link())
    }

    private mutating func skip(_ text: [UInt8]) -> Bool {
        guard bytes.count - offset >= text.count else { return false }
        for index in text.indices where bytes[offset + index] != text[index] { return false }
        offset += text.count
        return true
    }

    private mutating func skip(_ character: Unicode.Scalar) -> Bool {
        guard offset < bytes.count, bytes[offset] == UInt8(ascii: character) else { return false }
        offset += 1
        return true
    }

    /// A decimal number that is padded with zeros to `width` digits, and no further.
    private mutating func decimal(width: Int, atMost longest: Int) -> Int64? {
        let start: Int = offset
        var value: UInt64 = 0
        while offset < bytes.count, offset - start < longest, bytes[offset] &- 48 < 10 {
            value = value * 10 + UInt64(bytes[offset] - 48)
            offset += 1
        }
        guard offset - start == width || (offset - start > width && bytes[start] != 48) else { return nil }
        return Int64(exactly: value)
    }

    private mutating func digits(_ count: Int) -> Int64? { decimal(width: count, atMost: count) }

    /// Reads a dash and a revision.
    private mutating func revision() -> Int64? {
        guard skip("-"), let value = decimal(width: 12, atMost: 19), (1..<RowKey.mainLimit) ~= value else { return nil }
        return value
    }

    private mutating func stepNumber() -> Int? {
        decimal(width: 1, atMost: 10).flatMap { (1...Int64(Int32.max)) ~= $0 ? Int($0) : nil }
    }

    private mutating func time() -> Int64? {
        guard let year = digits(4), let month = digits(2), let day = digits(2), skip("T"), let hour = digits(2),
            let minute = digits(2), let milliseconds = digits(5), skip("Z"), year >= 1970, (1...12) ~= month,
            hour < 24, minute < 60, milliseconds < 60_000
        else { return nil }
        let date: CivilDate = CivilDate(year: year, month: month, day: day)
        guard CivilDate(daysSince1970: date.daysSince1970) == date else { return nil }
        return ((date.daysSince1970 * 24 + hour) * 60 + minute) * 60_000 + milliseconds
    }

    /// Reads the two chain checksums, each after a dash. Consumes nothing if they are absent.
    private mutating func link() -> ChainLink? {
        let start: Int = offset
        if let before = checksum(), let after = checksum() { return ChainLink(before: before, after: after) }
        offset = start
        return nil
    }

    private mutating func checksum() -> UInt64? {
        guard skip("-"), bytes.count - offset >= 16 else { return nil }
        var value: UInt64 = 0
        for index in offset..<offset + 16 {
            guard let digit = Hexadecimal.value(of: bytes[index]) else { return nil }
            value = value << 4 | UInt64(digit)
        }
        offset += 16
        return value
    }
}
