internal import Base
internal import MartletBolt
package import Platform

/// A visitor that receives every row of bucket `key`, in order, during the pass that opens the backend file. The store
/// uses one to build its index without reading the file twice.
package protocol RowReader: AnyObject {
    /// Receives the next row and its value.
    /// - Parameter row: the row's key, or nil if the stored key is not a valid revision.
    func read(_ row: RowKey?, _ value: Span<UInt8>)
}

extension BackendFile {
    /// Opens the file like ``openUntouched(_:on:options:reader:)``, and passes each row of bucket `key` to `rows` on
    /// the way. This saves a second pass over the file.
    package static func openUntouched(_ path: String, on disk: any Disk, options: Options, rows: any RowReader)
        throws(BackendError) -> BackendFile
    {
        try openUntouched(path, on: disk, options: options, reader: KeyBucketReader(rows))
    }
}

private final class KeyBucketReader: OpenScanObserver {
    let bucket: [UInt8] = BackendBucket.key.nameBytes
    private let rows: any RowReader

    init(_ rows: any RowReader) { self.rows = rows }

    func read(key: Span<UInt8>, value: Span<UInt8>) { rows.read(RowKey(key.bytes), value) }
}
