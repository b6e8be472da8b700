internal import MartletPlatformLinux
internal import Platform

/// Saves across restarts which objects this backup has uploaded, one record per line. The last line for an object
/// counts. The file is not synced, because a lost record is rebuilt from the store's listing and the local file, though
/// without its checksum.
struct UploadRecordFile: Sendable {
    private let path: String
    private let disk: LinuxDisk = LinuxDisk()

    init(in directory: String) { path = "\(directory)/receipts" }

    func read() throws -> [String: CopyState.UploadRecord] {
        guard try disk.exists(path) else { return [:] }
        let file: any DiskFile = try disk.open(path, .read)
        var uploadRecords: [String: CopyState.UploadRecord] = [:]
        for line in try file.read(at: 0, count: Int(file.size())).split(separator: UInt8(ascii: "\n")) {
            let words: [Substring] = String(decoding: line, as: UTF8.self).split(separator: " ")
            // A line that a crash has cut short lacks its last word.
            guard words.count == 4, let size = Int64(words[1]), let checksum = UInt32(words[2], radix: 16),
                words[3] == "sent" || words[3] == "unsound"
            else { continue }
            var record: CopyState.UploadRecord = CopyState.UploadRecord()
            record.sent = (size, checksum)
            record.isUnsound = words[3] == "unsound"
            uploadRecords[String(words[0])] = record
        }
        return uploadRecords
    }

    func append(_ record: CopyState.UploadRecord, for object: String) throws {
        let file = try disk.open(path, .create)
        let bytes = Self.line(object, record)
        try file.write(bytes.span.bytes, at: file.size())
    }

    func replace(by uploadRecords: [String: CopyState.UploadRecord]) throws {
        let bytes: [UInt8] = uploadRecords.sorted { $0.key < $1.key }.flatMap { Self.line($0.key, $0.value) }
        let file: any DiskFile = try disk.open(path + ".part", .truncate)
        try file.write(bytes.span.bytes, at: 0)
        try disk.rename(file.path, to: path)
    }

    private static func line(_ object: String, _ record: CopyState.UploadRecord) -> [UInt8] {
        let (size, checksum): (Int64, UInt32) = record.sent ?? (0, 0)
        return Array(
            "\(object) \(size) \(String(checksum, radix: 16)) \(record.isUnsound ? "unsound" : "sent")\n".utf8)
    }
}
