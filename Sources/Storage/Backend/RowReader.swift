internal import Base
internal import MartletBolt
package import Platform

/// Gets the rows of bucket `key`, in order, while the file is opened.
package protocol RowReader: AnyObject {
    /// - Parameter row: nil for a key that is no revision.
    func read(_ row: RowKey?, _ value: Span<UInt8>)
}

extension BackendFile {
    /// Opens like ``openUntouched(_:on:options:reader:)``, and saves a second pass over the file for its rows.
    package static func openUntouched(_ path: String, on disk: any Disk, options: Options, rows: any RowReader)
        throws(BackendError) -> BackendFile
    {
        try openUntouched(path, on: disk, options: options, reader: KeyBucketReader(rows))
    }
}

private final class KeyBucketReader: OpeningReader {
    let bucket: [UInt8] = BackendBucket.key.nameBytes
    private let rows: any RowReader

    init(_ rows: any RowReader) { self.rows = rows }

    func read(key: Span<UInt8>, value: Span<UInt8>) { rows.read(RowKey(key.bytes), value) }
}
