internal import CMartletCrypt
internal import Platform

/// Hashes passwords with the bcrypt of libxcrypt, which Debian and Fedora install for their own logins.
package struct LinuxPasswords: Passwords {
    package init() {}

    package func bcrypt(_ password: [UInt8], salt: [UInt8], cost: Int) -> [UInt8]? {
        guard salt.count == 16, (4...31).contains(cost), !password.contains(0) else { return nil }
        let random = salt.map { CChar(bitPattern: $0) }
        var setting = [CChar](repeating: 0, count: Int(CRYPT_GENSALT_OUTPUT_SIZE))
        // SAFETY: both buffers live through the call and their sizes are passed with them; NULL means failure.
        let made = random.withUnsafeBufferPointer { bytes in
            setting.withUnsafeMutableBufferPointer { out in
                crypt_gensalt_rn(
                    "$2a$", UInt(cost), bytes.baseAddress, CInt(bytes.count), out.baseAddress, CInt(out.count)) != nil
            }
        }
        return made ? crypt(password, setting) : nil
    }

    package func isRight(_ password: [UInt8], _ text: [UInt8]) -> Bool {
        // etcd stores no other kinds of hashes.
        guard text.starts(with: "$2".utf8), !text.contains(0), !password.contains(0),
            let made = crypt(password, text.map { CChar(bitPattern: $0) } + [0]), made.count == text.count
        else { return false }
        // Compare in constant time, so that the duration does not reveal the position of the first difference.
        return zip(made, text).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0
    }

    /// Hashes a password with `crypt_rn`.
    /// - Parameter setting: the cost and salt, or a whole bcrypt hash, followed by a zero byte.
    private func crypt(_ password: [UInt8], _ setting: [CChar]) -> [UInt8]? {
        // bcrypt uses only the first 72 bytes of a password, and libxcrypt refuses longer ones.
        let phrase = password.prefix(72).map { CChar(bitPattern: $0) } + [0]
        var data = crypt_data()
        // SAFETY: phrase and setting end with a zero; `data` has the size passed and outlives the use of `text`, which
        // points into it.
        return withUnsafeMutablePointer(to: &data) { data in
            guard let text = crypt_rn(phrase, setting, data, CInt(MemoryLayout<crypt_data>.size)) else { return nil }
            return Array(String(cString: text).utf8)
        }
    }
}
