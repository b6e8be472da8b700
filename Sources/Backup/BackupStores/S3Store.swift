internal import Base
internal import MartletBackupFormat
internal import MartletOperations
internal import MartletPlatformLinux
package import MartletStreams
internal import NIOHTTP1
package import Platform

/// A `FileStore` that keeps a backup's files in a bucket of S3, or of a store with the same API.
package final class S3Store: FileStore {
    /// The usual size of a part in a multipart upload. S3 requires at least 5 MiB, and some stores require all parts
    /// but the last to have the same size.
    private static let partBytes: Int = 8 << 20
    /// The number of parts that a large upload is planned to have. Some stores accept only 1,000 parts, and encryption
    /// adds a little to the size that is known beforehand.
    private static let plannedParts: Int64 = 950
    /// The prefix that all paths of a backup begin with.
    private static let stem: String = "history-"

    private let requests: S3Requests

    package var name: String { requests.settings.url }
    private var prefix: String { requests.settings.prefix }

    /// Creates the store without sending a request.
    /// - Parameters:
    ///   - clock: the clock for signatures and for the lifetime of credentials, or nil for the system's clock.
    ///   - warn: gets a message, from any thread, about each problem that is being retried.
    package init(
        _ settings: S3Settings, timeouts: S3Timeouts = S3Timeouts(), clock: (any Platform.Clock)? = nil,
        warn: @escaping @Sendable (String) -> Void = { _ in }
    ) throws {
        requests = try S3Requests(settings, timeouts: timeouts, clock: clock ?? LinuxClock(), warn: warn)
    }

    package func list() throws -> [String] { try sizes().keys.sorted() }

    package func sizes() throws -> [String: Int64] {
        var query: [String: String] = ["list-type": "2", "prefix": prefix + Self.stem]
        var sizes: [String: Int64] = [:]
        var tokens: Set<String> = []
        while true {
            let page: XMLText = XMLText(try requests.send(.GET, query: query, expecting: 400_000).body)
            guard page.closes("ListBucketResult") else { throw OperationError("\(name): the answer is no listing") }
            for object in page.elements("Contents") {
                guard let key = object["Key"]?.utf8, key.starts(with: prefix.utf8) else { continue }
                guard let size = object["Size"].flatMap({ Int64($0) }) else {
                    throw OperationError("\(name): the store's listing lacks sizes")
                }
                // No file of a backup is empty, so an empty object counts as missing.
                if size > 0 { sizes[String(decoding: key.dropFirst(prefix.utf8.count), as: UTF8.self)] = size }
            }
            guard page["IsTruncated"] == "true" else { return sizes }
            guard let token = page["NextContinuationToken"], tokens.insert(token).inserted else {
                throw OperationError("\(name): the store's listing does not go on")
            }
            query["continuation-token"] = token
        }
    }

    package func open(_ path: String) throws -> any ByteSource {
        S3Object(key: prefix + path, shown: "\(name)/\(path)", requests)
    }

    package func remove(_ path: String) throws {
        do { _ = try requests.send(.DELETE, prefix + path) } catch let refusal as S3Refusal
            where refusal.code == "NoSuchKey"
        {}
    }

    package func write(_ source: any ByteSource, size: Int64, to path: String) throws {
        let input = BufferedSource(source)
        let key = prefix + path
        let partBytes: Int = Self.partBytes(for: size)
        let encryption: [String: String] = requests.settings.encryptionHeaders
        guard try input.peek(partBytes + 1).count > partBytes else {
            _ = try requests.send(.PUT, key, headers: encryption, body: input.take(partBytes))
            return
        }
        let begun: HTTPAnswer = try requests.send(.POST, key, query: ["uploads": ""], headers: encryption)
        guard let upload = XMLText(begun.body)["UploadId"] else {
            throw OperationError("\(name): the store does not begin an upload in parts")
        }
        do { try send(input, inPartsOf: partBytes, to: key, upload: upload) } catch {
            _ = try? requests.send(.DELETE, key, query: ["uploadId": upload])
            throw error
        }
    }

    /// Returns the size of the parts in which a file of about `size` bytes is uploaded.
    package static func partBytes(for size: Int64) -> Int { max(partBytes, Int(size / plannedParts)) }

    private func send(_ input: BufferedSource, inPartsOf count: Int, to key: String, upload: String) throws {
        var parts: [String] = []
        var sent: Fingerprint = Fingerprint()
        while case let part = try input.take(count), !part.isEmpty {
            let number: Int = parts.count + 1
            let answer: HTTPAnswer = try requests.sendPart(part, number: number, of: upload, to: key)
            // The ETag is passed back to the store unchecked, because with KMS keys it is not the MD5 of the part.
            guard let tag = answer.headers.first(name: "etag") else {
                throw OperationError("\(name): a part has no ETag")
            }
            parts.append("<Part><PartNumber>\(number)</PartNumber><ETag>\(XMLText.escape(tag))</ETag></Part>")
            sent.add(part)
        }
        do { try complete(upload, of: key, from: parts, partBytes: count) } catch let refusal as S3Refusal
            where !refusal.isTransient
        {
            // If the answer was lost, the request was repeated, and most stores refuse to complete an upload twice. An
            // object of that name may also be from an earlier upload, so only its content shows that this one is done.
            guard (try? fingerprint(of: key)) == sent else { throw refusal }
        }
    }

    private func complete(_ upload: String, of key: String, from parts: [String], partBytes count: Int) throws {
        // The store may need minutes to join the parts.
        let answer: HTTPAnswer = try requests.send(
            .POST, key, query: ["uploadId": upload], headers: ["content-type": "application/xml"],
            body: Array("<CompleteMultipartUpload>\(parts.joined())</CompleteMultipartUpload>".utf8), expecting: count)
        guard XMLText(answer.body).closes("CompleteMultipartUploadResult") else {
            throw OperationError("\(name): the store has not confirmed the end of an upload")
        }
    }

    private func fingerprint(of key: String) throws -> Fingerprint {
        let object: S3Object = S3Object(key: key, shown: key, requests)
        var fingerprint: Fingerprint = Fingerprint()
        while case let piece = try object.next(), !piece.isEmpty { fingerprint.add(piece) }
        return fingerprint
    }
}

/// The size and the checksum of an object, which is added piece by piece.
private struct Fingerprint: Equatable {
    private var size: Int = 0
    private var checksum: CRC32C = CRC32C()

    mutating func add(_ piece: [UInt8]) {
        size += piece.count
        checksum.update(piece)
    }
}

/// Downloads an object in ranges, so that memory and each wait are bounded, and little is downloaded again after a
/// failure. If a range is cut short, the next request continues where it ended.
private final class S3Object: ByteSource {
    private let key: String
    private let shown: String
    private let requests: S3Requests
    private var offset: Int = 0
    private var size: Int = .max

    init(key: String, shown: String, _ requests: S3Requests) {
        self.key = key
        self.shown = shown
        self.requests = requests
    }

    func next() throws -> [UInt8] {
        guard offset < size else { return [] }
        // The first range is small, because many readers want only the file's header.
        let count: Int = offset == 0 ? 128 << 10 : 8 << 20
        let answer: HTTPAnswer
        do {
            answer = try requests.send(
                .GET, key, headers: ["range": "bytes=\(offset)-\(offset + count - 1)"], expecting: count)
        } catch let refusal as S3Refusal where refusal.code == "NoSuchKey" {
            throw BackupDamage(path: shown, reason: "there is no such object", isMissing: true)
        } catch let refusal as S3Refusal where refusal.code == "InvalidObjectState" {
            throw BackupDamage(path: shown, reason: "the store has archived it", isUnavailable: true)
        } catch let refusal as S3Refusal
            where !refusal.isTransient && (refusal.code == "AccessDenied" || refusal.code.hasPrefix("KMS."))
        {
            throw BackupDamage(path: shown, reason: refusal.reason, isDenied: true)
        } catch let refusal as S3Refusal where refusal.status == 416 {
            return []
        }
        if answer.status == 200, offset == 0 {
            size = answer.body.count
        } else {
            guard let range = answer.headers.first(name: "content-range"), range.hasPrefix("bytes \(offset)-"),
                let total = range.split(separator: "/").last.flatMap({ Int($0) }), !answer.body.isEmpty
            else { throw OperationError("\(shown): the store has sent another range than was asked for") }
            size = total
        }
        offset += answer.body.count
        return answer.body
    }
}
