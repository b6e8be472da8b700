public import Base

/// The backend's content is invalid, or could not be read or written. Unless a case says otherwise, the
/// member must stop.
public enum BackendError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The database file reported an error that no other case covers. The text names the file and the position.
    case file(String)
    /// A page of the file is damaged. The other pages can still be used.
    case damaged(String)
    /// The system refused an access to the file; the file may be intact.
    case disk(String)
    /// There is no space on the disk. The commit changed nothing and may be retried.
    case noSpace(String)
    /// Another process has the file at this path open.
    case locked(String)
    case malformedRow(bucket: String, key: [UInt8], reason: String)
    /// The in-memory key index lists a revision for which the backend has no row.
    case missingRow(Revision)

    public var description: String {
        switch self {
        case .file(let text), .damaged(let text), .disk(let text), .noSpace(let text): text
        case .locked(let path): "backend: another process has \(path) open"
        case .malformedRow(let bucket, let key, let reason):
            "backend: bucket \(bucket), key \(Hexadecimal.text(key)): \(reason)"
        case .missingRow(let revision): "backend: bucket key has no row of revision \(revision)"
        }
    }
}
