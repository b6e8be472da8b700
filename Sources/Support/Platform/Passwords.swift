/// bcrypt, which etcd uses to store passwords.
public protocol Passwords: Sendable {
    /// The bcrypt text of a password, beginning with `$2a$`. Bytes after the 72nd are ignored. A pure function: the
    /// same arguments give the same text on every machine.
    /// - Parameters:
    ///   - salt: 16 bytes.
    ///   - cost: 4…31; each step doubles the time.
    /// - Returns: nil if the password contains a zero byte, or an argument is out of range.
    func bcrypt(_ password: [UInt8], salt: [UInt8], cost: Int) -> [UInt8]?

    /// Whether a bcrypt text belongs to the password. Takes as long as `bcrypt`.
    func isRight(_ password: [UInt8], _ text: [UInt8]) -> Bool
}
