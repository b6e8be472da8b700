package import Base
internal import Platform

/// A password that an operator has put into a file. Create it to read and check the file, and then call `hash`.
package struct PasswordFile {
    /// The longest password in bytes. bcrypt ignores any further bytes.
    private static let longestPassword: Int = 72
    /// The maximum size of the file in bytes, including white space.
    private static let largestFile: Int = 4096

    /// The file's only line, without a byte order mark. White space around it is no part of the password, as with
    /// `martletctl user add`.
    package let password: [UInt8]

    /// Reads the file, which may be a pipe.
    /// - Parameter flag: the flag that names the file, for error messages.
    package init(_ path: String, flag: String) throws(ValueError) {
        let bytes: [UInt8]
        do throws(DiskError) { bytes = try LinuxDisk().contents(of: path, limit: Self.largestFile + 1) } catch {
            throw ValueError("\(flag): open \(path): \(error.reason.text)")
        }
        let content: ArraySlice<UInt8> = bytes.trimmingPrefix("\u{FEFF}".utf8)
        guard bytes.count <= Self.largestFile,
            let line = String(validating: content, as: UTF8.self)?.trimmingWhitespace,
            (1...Self.longestPassword).contains(line.utf8.count),
            !line.utf8.contains(where: "\n\r\0".utf8.contains)
        else {
            throw ValueError(
                "\(flag): \(path) must hold one line of text of 1 to \(Self.longestPassword) bytes, in UTF-8")
        }
        password = Array(line.utf8)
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
