internal import FoundationEssentials
internal import MartletClient
internal import MartletCommandSupport

extension Bytes {
    var data: Data { Data(bytes) }
}

func hexadecimal<ID: FixedWidthInteger>(_ text: String, of what: String) throws -> ID {
    guard let id = ID(text, radix: 16) else {
        throw CommandFailure(.arguments, "bad \(what) ID arg \(text.debugDescription), expecting ID in Hex")
    }
    return id
}

func isSerializable(_ consistency: String) throws -> Bool {
    guard ["l", "s"].contains(consistency) else {
        throw CommandFailure(.unsupported, "unknown consistency flag \(consistency.debugDescription); use l or s")
    }
    return consistency == "s"
}

/// Returns the key and the range end of a request, from the operands `KEY [END]` and the flags `--prefix` and
/// `--from-key`.
func bounds(_ operands: ArraySlice<Bytes>, prefix: Bool, fromKey: Bool) throws -> (key: Data, end: Data) {
    guard !(prefix && fromKey) else {
        throw CommandFailure(.arguments, "`--prefix` and `--from-key` cannot be set at the same time, choose one")
    }
    let key = operands.first?.data ?? Data()
    let end = operands.dropFirst().first?.data
    guard prefix || fromKey else { return (key, end ?? Data()) }
    guard end == nil else {
        throw CommandFailure(
            .arguments, "too many arguments, only accept one argument when `--prefix` or `--from-key` is set")
    }
    return (prefix ? KeyRange.prefix : KeyRange.from)(ByteString(bytes: key)).bounds()
}
