package import MartletEtcdProto
package import Platform

/// The reason why a snapshot file cannot be written or read. Each message begins like etcd's.
package enum SnapshotError: Error, Equatable, Sendable {
    case disk(DiskError)
    /// The file is empty, or has no data or no checksum.
    case empty(file: String)
    case malformed(file: String, reason: WireError)
    case checksumMismatch(file: String, expected: UInt32, found: UInt32)
}

extension SnapshotError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .disk(let error): error.description
        case .empty(let file): "snap: empty snapshot: '\(file)'"
        case .malformed(let file, let reason): "snap: malformed snapshot: '\(file)': \(reason)"
        case .checksumMismatch(let file, let expected, let found):
            "snap: crc mismatch: expected: \(String(expected, radix: 16)) computed: \(String(found, radix: 16)): "
                + "in file '\(file)'"
        }
    }
}
