/// Hashes and verifies passwords with bcrypt, which etcd uses to store them.
package protocol Passwords: Sendable {
    /// Returns the bcrypt hash of a password, as text that begins with `$2a$`. Bytes after the 72nd are ignored. The
    /// same arguments give the same hash on every machine.
    /// - Parameters:
    ///   - salt: 16 bytes.
    ///   - cost: 4…31; each step doubles the time.
    /// - Returns: nil if the password contains a zero byte, or an argument is out of range.
    func bcrypt(_ password: [UInt8], salt: [UInt8], cost: Int) -> [UInt8]?

    /// Returns whether `password` matches the bcrypt hash `text`. Takes as long as `bcrypt`.
    func isRight(_ password: [UInt8], _ text: [UInt8]) -> Bool
}
