internal import Base
internal import NIOHTTP1

/// An HTTP response with its body in memory, from the object store or from a provider of credentials.
struct HTTPAnswer: Sendable {
    var status: UInt = 0
    var headers: HTTPHeaders = [:]
    var body: [UInt8] = []

    var isSuccess: Bool { (200..<300).contains(status) }

    /// The server's time in milliseconds since 1970, from a header such as `Date: Sun, 06 Nov 1994 08:49:37 GMT`.
    var date: Int64? {
        let months: [Substring] = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(separator: " ")
        let words: [Substring] = headers.first(name: "date")?.split(separator: " ") ?? []
        guard words.count == 6, let month = months.firstIndex(of: words[2]) else { return nil }
        return RFC3339.milliseconds(of: "\(words[3])-\(month < 9 ? "0" : "")\(month + 1)-\(words[1])T\(words[4])Z")
    }

    /// Returns the status and the server's message `words` as one short line for the log.
    /// - Parameter secrets: the request's secrets, which are removed from the message. Servers quote a value that they
    ///   find invalid.
    func summary(_ words: String, hiding secrets: [String?]) -> String {
        var text: String = words
        // A secret shorter than 8 bytes is not replaced, because it would match ordinary words.
        for case let secret? in secrets where secret.utf8.count >= 8 {
            for form in [secret, S3Signature.escape(secret)] { text = text.replacing(form, with: "(secret)") }
        }
        let line: String = text.trimmingWhitespace.unicodeScalars.prefix(300)
            .map { $0.value < 32 || (127..<160).contains($0.value) ? " " : String($0) }.joined()
        return "\(status) \(line)".trimmingWhitespace
    }
}
