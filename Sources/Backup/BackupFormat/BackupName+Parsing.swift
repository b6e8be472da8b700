internal import Base
internal import MartletBackend

// A month's backup has tens of thousands of file names, so they are parsed as bytes. Each field is accepted only in
// the one spelling that a backup writes.
extension BackupName {
    private typealias Word = ArraySlice<UInt8>

    /// Parses a file name of any format, encrypted or not. Returns nil if it is not the name of a backup file.
    package init?(_ name: some StringProtocol) {
        let bytes: [UInt8] = Array(name.utf8)
        let stem: Word = bytes[..<(bytes.firstIndex(of: UInt8(ascii: ".")) ?? 0)]
        var words: [Word] = stem.split(separator: UInt8(ascii: "-"), omittingEmptySubsequences: false)
        var link: ChainLink?
        if words.count > 4, let before = Self.checksum(words[words.count - 2]),
            let after = words.last.flatMap(Self.checksum)
        {
            link = ChainLink(before: before, after: after)
            words.removeLast(2)
        }
        let kind: Kind
        let steps: Word?
        let revisions: ArraySlice<Word>
        let times: ArraySlice<Word>
        switch (String(decoding: words[0], as: UTF8.self), words.count) {
        case ("changes", link == nil ? 3 : 4):
            kind = .changes
            steps = nil
            revisions = words[1...2]
            times = words[3...]
        case ("mark", 3) where link != nil:
            kind = .mark
            steps = nil
            revisions = words[1...1]
            times = words[2...]
        case ("snapshot", 3...4):
            kind = .snapshot
            steps = words[3...].first
            revisions = words[1...1]
            times = words[2...2]
        case ("step", 5):
            kind = .step
            steps = words[1]
            revisions = words[2...2]
            times = words[3...]
        default: return nil
        }
        let range = revisions.compactMap { Self.number($0, width: 12, below: RowKey.mainLimit) }
        let clock = times.compactMap(Self.time)
        let ending = String(decoding: bytes[stem.endIndex...], as: UTF8.self)
        guard range.count == revisions.count, let last = range.last, range[0] <= last, clock.count == times.count,
            let number = steps.map({ Self.number($0, width: 1, below: 1 << 31) }) ?? 0,
            (kind == .snapshot ? Self.snapshotEndings : Self.endings).contains(ending)
        else { return nil }
        self.init(
            kind, range[0]...last, time: clock.last ?? 0, steps: Int(number), steppedFrom: clock.first ?? 0, link: link)
    }

    /// Parses the directory name `history-TIME` at the start of `path`, and returns that time.
    package static func history(of path: String) -> Int64? {
        let bytes: [UInt8] = Array(path.utf8)
        guard path.hasPrefix("history-") else { return nil }
        return time(bytes["history-".utf8.count..<(bytes.firstIndex(of: UInt8(ascii: "/")) ?? bytes.count)])
    }

    /// Parses the file name in a path of the form `HISTORY/FILE`.
    package static func file(of path: String) -> BackupName? { parse(path: path)?.file }

    /// Parses a path of the form `HISTORY/FILE`, and returns nil for any other path.
    package static func parse(path: String) -> (history: Int64, file: BackupName)? {
        guard let history = history(of: path), let slash = path.utf8.firstIndex(of: UInt8(ascii: "/")) else {
            return nil
        }
        return BackupName(path[path.utf8.index(after: slash)...]).map { (history, $0) }
    }

    private static let endings: [String] = [".zst", ".zst" + encrypted, ".gz", ".gz" + encrypted]
    private static let snapshotEndings: [String] = endings.map { ".db" + $0 }

    /// Parses a positive decimal number that is padded with zeros to `width` digits, and no further.
    private static func number(_ word: Word, width: Int, below limit: Int64) -> Int64? {
        guard word.count == width || (word.count > width && word.count < 20 && word.first != UInt8(ascii: "0"))
        else { return nil }
        return digits(word).flatMap { $0 > 0 && $0 < limit ? Int64($0) : nil }
    }

    private static func digits(_ word: Word, radix: UInt8 = 10) -> UInt64? {
        var value: UInt64 = 0
        for byte in word {
            guard let digit = Hexadecimal.value(of: byte), digit < radix else { return nil }
            value = value &* UInt64(radix) &+ UInt64(digit)
        }
        return value
    }

    private static func checksum(_ word: Word) -> UInt64? { word.count == 16 ? digits(word, radix: 16) : nil }

    private static func time(_ word: Word) -> Int64? {
        guard word.count == 19, word[word.startIndex + 8] == UInt8(ascii: "T"), word.last == UInt8(ascii: "Z"),
            let day = digits(word.prefix(8)).map(Int64.init),
            let clock = digits(word.dropLast().suffix(9)).map(Int64.init)
        else { return nil }
        let date: CivilDate = CivilDate(year: day / 10_000, month: day / 100 % 100, day: day % 100)
        let hour = clock / 10_000_000
        let minute = clock / 100_000 % 100
        let milliseconds = clock % 100_000
        guard date.year >= 1970, (1...12).contains(date.month), CivilDate(daysSince1970: date.daysSince1970) == date,
            hour < 24, minute < 60, milliseconds < 60_000
        else { return nil }
        return ((date.daysSince1970 * 24 + hour) * 60 + minute) * 60_000 + milliseconds
    }
}
