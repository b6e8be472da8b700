package import Base
internal import Platform

/// A password that an operator has put into a file. Create it to read and check the file, and then call `hash`.
package struct PasswordFile {
    /// The longest password in bytes. bcrypt ignores any further bytes.
    private static let longestPassword: Int = 72

    /// The file's only line, without a byte order mark and the line ending.
    package let password: [UInt8]

    /// Reads the file, which may be a pipe.
    /// - Parameter flag: the flag that names the file, for error messages.
    package init(_ path: String, flag: String) throws(ValueError) {
        var bytes: [UInt8]
        do throws(DiskError) { bytes = try LinuxDisk().contents(of: path, limit: 4 * Self.longestPassword) } catch {
            throw ValueError("\(flag): open \(path): \(error.reason.text)")
        }
        if bytes.starts(with: "\u{FEFF}".utf8) { bytes.removeFirst(3) }
        while bytes.last.map("\n\r".utf8.contains) == true { bytes.removeLast() }
        // Refuse stray white space and further lines, which would make logins fail for no visible reason.
        guard (1...Self.longestPassword).contains(bytes.count), !bytes.contains(where: "\n\r".utf8.contains),
            let text = String(validating: bytes, as: UTF8.self), text.trimmingWhitespace == text
        else {
            throw ValueError(
                "\(flag): \(path) must hold one line of text of 1 to \(Self.longestPassword) bytes, "
                    + "without white space at its ends, in UTF-8")
        }
        guard !bytes.contains(0) else { throw ValueError("\(flag): \(path) holds a zero byte") }
        password = bytes
    }

    /// Returns the password's bcrypt hash, as text.
    /// - Parameters:
    ///   - salt: 16 bytes.
    ///   - cost: 4…31; each step doubles the time.
    package func hash(salt: [UInt8], cost: Int) throws(ValueError) -> [UInt8] {
        guard let hash = LinuxPasswords().bcrypt(password, salt: salt, cost: cost) else {
            throw ValueError("the system's libcrypt cannot hash a password with bcrypt at cost \(cost)")
        }
        return hash
    }
}
