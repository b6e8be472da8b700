import Base
import Platform
import PlatformSim

/// Damages a copy of a data directory as a failing disk, a broken file system or a hasty operator does, at random.
struct DirectoryDamage {
    enum Kind: CaseIterable {
        /// One bit is another.
        case flipped
        /// Some bytes are others; often the largest or smallest numbers.
        case overwritten
        case zeroed
        /// The file ends early.
        case cut
        /// Two pages have changed places.
        case swapped
        /// A page is a copy of another one.
        case copied
        /// A block is there twice, and what follows has moved.
        case repeated
        case emptied
        case removed
        /// The file has another name, maybe in the place of another file.
        case renamed
        /// There is a file, or a directory, that does not belong there.
        case foreign
    }

    let image: DirectoryImage
    let disk: SimDisk
    private var random: SeededGenerator
    /// What was done, for the log of a failure.
    private(set) var notes: [String] = []
    private(set) var kinds: Set<Kind> = []

    init(_ image: DirectoryImage, seed: UInt64) throws {
        self.image = image
        disk = image.disk.crash(.keepUnsynced)
        random = SeededGenerator(seed: seed)
        for _ in 0...(random.chance(1, in: 5) ? 2 : 0) { try damage() }
    }

    private mutating func damage() throws {
        // Most of what a directory can get wrong is in the database, and bits are what disks get wrong.
        let isDatabase = random.chance(1, in: 2)
        let candidates = image.files.filter { !$0.pages.isEmpty && $0.path.hasSuffix("/db") == isDatabase }
        guard let file = candidates.randomElement(using: &random), try disk.exists(file.path) else { return }
        let kind =
            random.chance(1, in: 2)
            ? random.chance(1, in: 2) ? .flipped : .overwritten : Kind.allCases[random.next(below: Kind.allCases.count)]
        kinds.insert(kind)
        let page = file.pages[random.next(below: file.pages.count)]
        let length = min(DirectoryImage.pageSize, file.size - page)
        // Half of them where a page's structure is.
        let offset = page + random.next(below: random.chance(1, in: 2) ? min(128, length) : length)
        notes.append("\(kind) \(file.path) at \(offset)")
        switch kind {
        case .flipped: try disk.flipBit(random.next(below: 8), at: Int64(offset), of: file.path)
        case .overwritten: try write(bytes(), at: offset, file)
        case .zeroed: try write([UInt8](repeating: 0, count: random.chance(1, in: 2) ? length : 512), at: page, file)
        case .cut: try open(file).truncate(to: Int64(random.chance(1, in: 2) ? offset : page))
        case .swapped, .copied:
            let other = file.pages[random.next(below: file.pages.count)]
            let (one, two) = (try read(file, page, length), try read(file, other, length))
            try write(two, at: page, file)
            if kind == .swapped { try write(one, at: other, file) }
        case .repeated:
            let end = file.pages[file.pages.count - 1] + DirectoryImage.pageSize
            let start = random.chance(1, in: 2) ? page : offset
            let count = random.chance(1, in: 2) ? length : 1 + random.next(below: 600)
            try write(try read(file, start, count) + read(file, start, end - start), at: start, file)
        case .emptied: try open(file).truncate(to: 0)
        case .removed: try disk.remove(file.path)
        case .renamed: try rename(file)
        case .foreign: try addForeign()
        }
    }

    private func open(_ file: DirectoryImage.File) throws -> any DiskFile { try disk.open(file.path, .readWrite) }

    private func read(_ file: DirectoryImage.File, _ offset: Int, _ count: Int) throws -> [UInt8] {
        try open(file).read(at: Int64(offset), count: count)
    }

    private func write(_ bytes: [UInt8], at offset: Int, _ file: DirectoryImage.File) throws {
        try open(file).write(bytes.span.bytes, at: Int64(offset))
    }

    private mutating func bytes() -> [UInt8] {
        let count = [1, 2, 4, 8, 8, 64][random.next(below: 6)]
        switch random.next(below: 4) {
        case 0: return [UInt8](repeating: 0xFF, count: count)
        case 1: return [UInt8](repeating: 0, count: count)
        // The largest positive number, in either order of bytes.
        case 2: return [UInt8](repeating: 0xFF, count: count - 1) + [0x7F]
        default: return (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        }
    }

    private mutating func rename(_ file: DirectoryImage.File) throws {
        let other = image.files[random.next(below: image.files.count)].path
        let target = random.chance(1, in: 2) ? other : name()
        notes.append("to \(target)")
        do throws(DiskError) { try disk.rename(file.path, to: target) } catch {
            // Over a directory that stands there already.
            guard error.reason == .isADirectory || error.reason == .notFound else { throw error }
        }
    }

    /// One that means something to a member.
    private mutating func name() -> String {
        func number() -> String {
            let digits = String(random.chance(1, in: 4) ? random.next() : random.next() % 300, radix: 16)
            return String(repeating: "0", count: 16 - digits.count) + digits
        }
        let names = [
            "wal/\(number())-\(number()).wal", "wal/0.tmp", "wal/1.tmp", "wal/\(number())-\(number()).wal.broken",
            "snap/\(number())-\(number()).snap", "snap/\(number()).snap.db", "snap/db.tmp.new", "snap/tmp1234",
            "snap/db", "snap/\(number())-\(number()).snap.broken", "notes.txt", "wal.tmp",
        ]
        return "data/member/" + names[random.next(below: names.count)]
    }

    private mutating func addForeign() throws {
        let path = name()
        notes.append("as \(path)")
        guard try !disk.exists(path) else { return }
        if random.chance(1, in: 4) { return try disk.createDirectory(path) }
        try disk.install((0..<random.next(below: 2000)).map { _ in UInt8(truncatingIfNeeded: random.next()) }, at: path)
    }
}
