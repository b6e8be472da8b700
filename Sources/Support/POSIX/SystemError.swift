package import Platform

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Musl
#endif

/// Returns the error of the last system call, from `errno`. Call this before any other function of libc.
package func lastError(_ operation: String, _ path: String) -> DiskError {
    systemError(errno, operation, path)
}

package func systemError(_ number: Int32, _ operation: String, _ path: String) -> DiskError {
    DiskError(reason(of: number), operation: operation, path: path)
}

private func reason(of number: Int32) -> DiskError.Reason {
    switch number {
    case ENOENT: .notFound
    case EEXIST: .exists
    case EACCES, EPERM: .permissionDenied
    case EROFS: .readOnlyFileSystem
    case ENOSPC, EDQUOT: .noSpace
    case ENOTDIR: .notADirectory
    case EISDIR: .isADirectory
    case ENOTEMPTY: .directoryNotEmpty
    case EIO: .io
    default: .system(errno: number, text: kernelText(number))
    }
}

/// The kernel's text for an error number, with the first letter in lower case, as Go prints it.
package func kernelText(_ number: Int32) -> String {
    var buffer = [CChar](repeating: 0, count: 128)
    // SAFETY: strerror_r writes at most `count` bytes into the buffer, with a terminating zero.
    let text = buffer.withUnsafeMutableBufferPointer { buffer in
        guard let base = buffer.baseAddress, strerror_r(number, base, buffer.count) == 0 else {
            return "error \(number)"
        }
        return String(cString: base)
    }
    guard let first = text.first else { return "error \(number)" }
    return first.lowercased() + text.dropFirst()
}
