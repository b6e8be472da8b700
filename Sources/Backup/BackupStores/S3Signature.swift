internal import Base
internal import Crypto

/// Signs S3 requests with AWS's Signature Version 4, in the form that puts the signature into a header.
package struct S3Signature {
    package let credentials: S3Settings.Credentials
    package let region: String
    /// The time of the request, in milliseconds since 1970.
    package let time: Int64

    package init(_ credentials: S3Settings.Credentials, region: String, time: Int64) {
        self.credentials = credentials
        self.region = region
        self.time = time
    }

    /// Percent-encodes every byte except the unreserved characters of RFC 3986 and those in `kept`. The hexadecimal
    /// digits are in upper case.
    package static func escape(_ text: String, keeping kept: String = "") -> String {
        text.utf8.map { byte in
            let letter: String = String(Unicode.Scalar(byte))
            return S3Settings.isName(letter, with: "-._~" + kept) ? letter : "%" + Hexadecimal.padded(byte).uppercased()
        }.joined()
    }

    /// Returns the canonical query string, which is both signed and sent.
    package static func text(of query: [String: String]) -> String {
        query.map { (escape($0), escape($1)) }.sorted(by: <).map { "\($0)=\($1)" }.joined(separator: "&")
    }

    /// Signs one request.
    /// - Parameters:
    ///   - path: the percent-encoded path.
    ///   - headers: the request's headers, including `host`, with names in lower case.
    /// - Returns: `headers`, together with the headers that authenticate them and the body.
    package func sign(_ method: String, _ path: String, query: String, headers: [String: String], body: [UInt8])
        -> [String: String]
    {
        let stamp: String = RFC3339.text(milliseconds: time).prefix(19).filter { $0 != "-" && $0 != ":" } + "Z"
        let bodyHash: String = Hexadecimal.text(SHA256.hash(data: body))
        var all: [String: String] = headers
        all["x-amz-date"] = stamp
        all["x-amz-content-sha256"] = bodyHash
        all["x-amz-security-token"] = credentials.token
        let sorted: [(key: String, value: String)] = all.sorted { $0.key < $1.key }
        let names: String = sorted.map(\.key).joined(separator: ";")
        let request: [String] = [method, path, query, sorted.map { "\($0):\($1)\n" }.joined(), names, bodyHash]
        let scope: [String] = [String(stamp.prefix(8)), region, "s3", "aws4_request"]
        let text: [String] = [
            "AWS4-HMAC-SHA256", stamp, scope.joined(separator: "/"),
            Hexadecimal.text(SHA256.hash(data: Array(request.joined(separator: "\n").utf8))),
        ]
        let code: [UInt8] = (scope + [text.joined(separator: "\n")]).reduce(Array("AWS4\(credentials.secret)".utf8)) {
            Array(HMAC<SHA256>.authenticationCode(for: Array($1.utf8), using: SymmetricKey(data: $0)))
        }
        all["authorization"] =
            "\(text[0]) Credential=\(credentials.keyID)/\(text[2]), SignedHeaders=\(names), "
            + "Signature=\(Hexadecimal.text(code))"
        return all
    }
}
