@preconcurrency internal import Crypto
internal import FoundationEssentials
@preconcurrency internal import _CryptoExtras

/// An RSA public key that also verifies RSASSA-PSS signatures with a salt of any length (RFC 8017 section 9.1.2), as Go
/// does. etcd 3.4 signs tokens with the longest possible salt, while swift-crypto accepts only a salt as long as the
/// digest. The arithmetic here handles no secrets.
struct RSAVerifier: Sendable {
    let key: _RSA.Signing.PublicKey
    /// The key's modulus, least significant word first. It is empty if swift-crypto cannot export the modulus.
    private let modulus: [UInt64]
    private let exponent: [UInt8]
    /// The two constants for Montgomery multiplication: `inverse` is −1/modulus mod 2^64, and `square` is R² mod
    /// modulus.
    private var inverse: UInt64 = 1
    private var square: [UInt64] = []

    init(_ key: _RSA.Signing.PublicKey) {
        self.key = key
        let parts: _RSA.Signing.PublicKey.Primitives? = try? key.getKeyPrimitives()
        modulus = Self.words(Array(parts?.modulus ?? Data()))
        exponent = Array(parts?.publicExponent ?? Data())
        guard let low = modulus.first else { return }
        for _ in 0..<6 { inverse &*= 2 &+ low &* inverse }
        square = [1] + Array(repeating: 0, count: modulus.count - 1)
        for _ in 0..<128 * modulus.count {
            var carry: UInt64 = 0
            for index in square.indices {
                let word = square[index]
                square[index] = word << 1 | carry
                carry = word >> 63
            }
            square = reduced(square, carry)
        }
    }

    func isPSSWithAnySalt<Function: HashFunction>(
        _ signature: Data, for digest: Function.Digest, by _: Function.Type
    ) -> Bool {
        let bits = key.keySizeInBits - 1
        let size = Function.Digest.byteCount
        guard signature.count == bits / 8 + 1, let opened = power(of: Self.words(Array(signature))) else {
            return false
        }
        let bytes: [UInt8] = opened.reversed().flatMap { word in (0..<8).map { UInt8(word >> (56 - 8 * $0) & 0xff) } }
        let encoded: [UInt8] = Array(bytes.suffix((bits + 7) / 8))
        let used: UInt8 = 0xff >> (8 * encoded.count - bits)
        guard bytes.dropLast(encoded.count).allSatisfy({ $0 == 0 }), encoded[0] & ~used == 0, encoded.last == 0xbc,
            encoded.count >= size + 2
        else { return false }
        let hash: [UInt8] = Array(encoded.dropLast().suffix(size))
        let mask: [UInt8] = (0...encoded.count / size).flatMap { Function.hash(data: hash + [0, 0, 0, UInt8($0)]) }
        var block: [UInt8] = zip(encoded.dropLast(size + 1), mask).map { $0 ^ $1 }
        block[0] &= used
        let salted: ArraySlice<UInt8> = block.drop { $0 == 0 }
        let signed: [UInt8] = Array(repeating: 0, count: 8) + Array(digest) + salted.dropFirst()
        return salted.first == 1 && Function.hash(data: signed).elementsEqual(hash)
    }

    /// Splits a big-endian number into 64-bit words, least significant word first.
    private static func words(_ bytes: [UInt8]) -> [UInt64] {
        stride(from: bytes.count, to: 0, by: -8).map { bytes[max(0, $0 - 8)..<$0].reduce(0) { $0 << 8 | UInt64($1) } }
    }

    /// Raises `number` to the public exponent, modulo the modulus. Returns nil if `number` is not below the modulus.
    private func power(of number: [UInt64]) -> [UInt64]? {
        guard number.count == modulus.count, isBelowModulus(number) else { return nil }
        let one: [UInt64] = [1] + Array(repeating: 0, count: modulus.count - 1)
        let base: [UInt64] = product(number, square)
        var result: [UInt64] = product(one, square)
        for byte in exponent {
            for bit in (0..<8).reversed() {
                result = product(result, result)
                if byte >> bit & 1 == 1 { result = product(result, base) }
            }
        }
        return product(result, one)
    }

    /// Returns the Montgomery product a·b/R mod modulus.
    private func product(_ a: [UInt64], _ b: [UInt64]) -> [UInt64] {
        let count: Int = modulus.count
        var sum: [UInt64] = Array(repeating: 0, count: 2 * count + 1)
        func add(_ number: [UInt64], times factor: UInt64, at start: Int) {
            var carry: UInt128 = 0
            var index = 0
            while index < count || carry > 0 {
                carry += UInt128(sum[start + index]) + (index < count ? UInt128(number[index]) * UInt128(factor) : 0)
                sum[start + index] = UInt64(truncatingIfNeeded: carry)
                carry >>= 64
                index += 1
            }
        }
        for index in 0..<count {
            add(a, times: b[index], at: index)
            add(modulus, times: sum[index] &* inverse, at: index)
        }
        return reduced(Array(sum[count..<2 * count]), sum[2 * count])
    }

    /// Reduces a number that is below twice the modulus. `top` is the number's extra, most significant word.
    private func reduced(_ number: [UInt64], _ top: UInt64) -> [UInt64] {
        guard top > 0 || !isBelowModulus(number) else { return number }
        var borrow: Int128 = 0
        return zip(number, modulus).map {
            let difference: Int128 = Int128($0) - Int128($1) + borrow
            borrow = difference >> 64
            return UInt64(truncatingIfNeeded: difference)
        }
    }

    private func isBelowModulus(_ number: [UInt64]) -> Bool {
        number.reversed().lexicographicallyPrecedes(modulus.reversed())
    }
}
