internal import Base
internal import FoundationEssentials
internal import MartletAuth
package import MartletEtcdProto
package import NIOCore

/// Formats the audit log's lines for the calls of one event loop; see docs/operating/audit.md. The recorder copies only
/// fields that it names explicitly, so no value, password or token reaches the log. Used on that loop only.
package final class AuditRecorder {
    /// A callback that receives one line, with its line feed, on any event loop. It must not block or retain the array.
    package typealias Output = @Sendable ([UInt8]) -> Void

    /// The maximum number of bytes logged of a key or a name. The rest is cut off.
    package static let longestText: Int = 1024
    /// Once an audit line is this many bytes long, the request's remaining keys are only counted, not listed.
    package static let longLine: Int = 64 << 10
    /// The maximum nesting depth of transactions whose keys are listed. A deeper transaction counts as one omitted key.
    private static let deepestTxn: Int = 200
    private static let names: [[UInt8]] = Method.allCases.map { Array($0.name.utf8) }

    private let output: Output
    private var line: [UInt8] = []
    private var user: [UInt8] = []
    /// The length of the part of `line` before the method's name, with the time, address and user written in that part.
    /// The next line reuses the part if all three match. They often do, because calls arrive in batches from one
    /// connection.
    private var head: (count: Int, time: NIODeadline, address: ClientAddress?, user: [UInt8]) = (
        0, .distantPast, nil, []
    )
    private var time: [UInt8] = []
    /// The number of keys listed in the current line.
    private var keys: Int = 0
    private var omitted: Int = 0
    private var hasChange: Bool = false
    private var isCut: Bool = false

    package init(output: @escaping Output) { self.output = output }

    /// Writes a line if the call is a write, a login or an administrative call, or if it was denied.
    /// - Parameter response: the position of the encoded response in `bytes`. It is empty after an error.
    package func record(
        _ method: Method, of origin: CallOrigin, request message: [UInt8], response: Range<Int> = 0..<0,
        in bytes: [UInt8] = [], error: EtcdError?, at now: NIODeadline
    ) {
        let request = WireFields(message)
        let response = WireFields(bytes, response)
        let isRefusal: Bool = error?.isRefusal ?? false
        guard isRefusal || method.isAudited, isRefusal || method != .alarm || request.number(1) != 0 else { return }
        user.removeAll(keepingCapacity: true)
        if method == .authenticate {
            user += message[request[1].range].prefix(Self.longestText + 1)
        } else {
            origin.user.append(to: &user, limit: Self.longestText + 1)
        }
        begin(origin, now)
        line += Self.names[method.rawValue]
        line.append(UInt8(ascii: "\""))
        appendKeys(method, request, error == nil ? response : nil, withReads: isRefusal)
        if method == .txn, !hasChange, !isRefusal { return }
        appendSubject(method, request, response)
        let revision: UInt64 = response.headerRevision
        if revision > 0 { append(#","revision":"#, revision) }
        end(error)
    }

    /// Writes a line for a denied request to an endpoint that is not a method of etcd's API.
    func record(refusal error: EtcdError, path: String, of origin: CallOrigin) {
        user.removeAll(keepingCapacity: true)
        origin.user.append(to: &user, limit: Self.longestText + 1)
        begin(origin, .now())
        line += (path + "\"").utf8
        end(error)
    }

    private func begin(_ origin: CallOrigin, _ now: NIODeadline) {
        keys = 0
        omitted = 0
        hasChange = false
        isCut = user.count > Self.longestText
        if now >= head.time + .milliseconds(1) {
            head.time = now
            time.removeAll(keepingCapacity: true)
            RFC3339.append(microseconds: Int64(Date().timeIntervalSince1970 * 1e6), fractionDigits: 3, to: &time)
        } else if head.address == origin.address, head.user == user {
            return line.removeLast(line.count - head.count)
        }
        line.removeAll(keepingCapacity: true)
        line.append(literal: #"{"time":""#)
        line += time
        append(#"","user":"#, WireFields(user))
        line.append(literal: #","address":""#)
        origin.address.appendText(to: &line)
        line.append(literal: #"","method":""#)
        head.count = line.count
        head.address = origin.address
        swap(&head.user, &user)
    }

    private func end(_ error: EtcdError?) {
        if isCut { line.append(literal: #","cut":true"#) }
        if let error {
            line += #","result":"\#(error.code.name)""#.utf8
            append(#","error":"#, WireFields(Array(error.message.utf8)))
            line.append(literal: "}\n")
        } else {
            line.append(literal: ",\"result\":\"OK\"}\n")
        }
        output(line)
    }

    private func append(_ label: StaticString, _ text: WireFields) {
        line.append(literal: label)
        line.append(escaping: text.bytes, text.range.prefix(Self.longestText))
        if text.range.count > Self.longestText { isCut = true }
    }

    private func append(_ label: StaticString, _ number: UInt64) {
        line.append(literal: label)
        line.append(decimal: number)
    }

    /// Appends an ID in hexadecimal, as the command-line tools show IDs. An ID of 0 is left out.
    private func append(_ label: StaticString, id: UInt64) {
        guard id != 0 else { return }
        line.append(literal: label)
        line.append(UInt8(ascii: "\""))
        for digit in (id.leadingZeroBitCount / 4)..<16 {
            line.append(Hexadecimal.digit(UInt8(id >> (60 - 4 * digit) & 15)))
        }
        line.append(UInt8(ascii: "\""))
    }

    // MARK: Keys

    /// Appends the `keys` list of a request that reads, overwrites or deletes keys.
    /// - Parameter response: the response, or nil if the call failed.
    private func appendKeys(_ method: Method, _ request: WireFields, _ response: WireFields?, withReads: Bool) {
        switch method {
        case .range, .rangeStream: append(.range, request, response, withReads: true)
        case .put: append(.put, request, response, withReads: withReads)
        case .deleteRange: append(.delete, request, response, withReads: withReads)
        case .txn: append(.txn, request, response, withReads: withReads)
        case .unlock: return appendOnlyKey(#","keys":[{"op":"delete","key":"#, request[1])
        case .resign: return appendOnlyKey(#","keys":[{"op":"delete","key":"#, request[1][2])
        case .proclaim: return appendOnlyKey(#","keys":[{"op":"put","key":"#, request[1][2])
        case .leaseRevoke:
            // Neither the request nor the response names the lease's keys, so the lease stands for them.
            line.append(literal: #","keys":[{"op":"delete""#)
            append(#","lease":"#, id: request.number(1))
            return line.append(literal: "}]")
        default: return
        }
        if keys > 0 { line.append(UInt8(ascii: "]")) }
        if omitted > 0 { append(#","omitted_keys":"#, UInt64(omitted)) }
    }

    /// Appends a `keys` list with one key. `label` is the text before that key.
    private func appendOnlyKey(_ label: StaticString, _ key: WireFields) {
        append(label, key)
        line.append(literal: "}]")
    }

    private func append(
        _ kind: WireFields.Operation, _ request: WireFields, _ response: WireFields?, withReads: Bool, depth: Int = 0
    ) {
        if kind == .txn, depth < Self.deepestTxn {
            return append(txn: request, response, withReads: withReads, depth: depth + 1)
        }
        guard kind != .range || withReads else { return }
        if kind != .range { hasChange = true }
        guard kind != .txn, line.count < Self.longLine else { return omitted += 1 }
        line.append(literal: keys == 0 ? #","keys":["# : ",")
        keys += 1
        let label: StaticString =
            kind == .put
            ? #"{"op":"put","key":"# : kind == .delete ? #"{"op":"delete","key":"# : #"{"op":"get","key":"#
        append(label, request[1])
        // Field 2 is the range end, except in a put, where it is the value and must not be logged.
        if kind != .put, case let end = request[2], !end.range.isEmpty { append(#","end":"#, end) }
        if kind == .delete, let response { append(#","deleted":"#, response.number(2)) }
        line.append(UInt8(ascii: "}"))
    }

    /// Appends the keys of the transaction branch that was taken, or of both branches if there is no response.
    private func append(txn request: WireFields, _ response: WireFields?, withReads: Bool, depth: Int) {
        let taken: Int? = response.map { $0.number(2) != 0 ? 2 : 3 }
        for branch in 2...3 where taken ?? branch == branch {
            var steps = WireCursor(request.range)
            var results = WireCursor(response?.range ?? 0..<0)
            while let step = request.next(branch, &steps) {
                let result: WireFields? = response?.next(3, &results)?.operation?.message
                guard let (kind, message) = step.operation else { continue }
                append(kind, message, result, withReads: withReads, depth: depth)
            }
        }
    }

    // MARK: Other subjects

    private func appendSubject(_ method: Method, _ request: WireFields, _ response: WireFields) {
        switch method {
        case .compact: append(#","compact_revision":"#, request.number(1))
        case .leaseGrant: append(#","lease":"#, id: max(request.number(2), response.number(2)))
        case .leaseRevoke, .leaseTimeToLive: append(#","lease":"#, id: request.number(1))
        case .memberAdd: append(#","member":"#, id: response[2].number(1))
        case .memberRemove, .memberUpdate, .memberPromote, .moveLeader: append(#","member":"#, id: request.number(1))
        case .alarm:
            append(
                #","action":"#, name: Etcdserverpb_AlarmRequest.AlarmAction(rawValue: Int(clamping: request.number(1))))
            append(#","alarm":"#, name: Etcdserverpb_AlarmType(rawValue: Int(clamping: request.number(3))))
            append(#","member":"#, id: request.number(2))
        case .downgrade:
            let action: Int = Int(clamping: request.number(1))
            append(#","action":"#, name: Etcdserverpb_DowngradeRequest.DowngradeAction(rawValue: action))
            append(#","version":"#, request[2])
        case .lock, .unlock, .campaign, .leader, .observe: append(#","name":"#, request[1])
        case .proclaim, .resign: append(#","name":"#, request[1][2])
        case .userAdd, .userGet, .userDelete, .userChangePassword: append(#","name":"#, request[1])
        case .userGrantRole, .userRevokeRole:
            append(#","name":"#, request[1])
            append(#","role":"#, request[2])
        case .roleAdd, .roleGet, .roleDelete: append(#","role":"#, request[1])
        case .roleGrantPermission:
            append(#","role":"#, request[1])
            append(#","permission":"#, name: Authpb_Permission.TypeEnum(rawValue: Int(clamping: request[2].number(1))))
            append(#","key":"#, request[2][2])
            append(#","end":"#, request[2][3])
        case .roleRevokePermission:
            append(#","role":"#, request[1])
            append(#","key":"#, request[2])
            append(#","end":"#, request[3])
        default: break
        }
    }

    private func append(_ label: StaticString, name: (some Any)?) {
        append(label, WireFields(Array((name.map { "\($0)" } ?? "").utf8)))
    }
}

extension Method {
    /// Whether a call gets a line in the audit log even if it is not denied. The switch has no default case, so that a
    /// new method cannot be forgotten.
    var isAudited: Bool {
        switch self {
        case .range, .rangeStream, .watch, .status, .memberList, .leaseKeepAlive, .leaseTimeToLive, .leaseLeases,
            .leader, .observe, .authStatus, .healthCheck, .healthWatch, .healthList, .reflection, .reflectionAlpha:
            false
        case .put, .deleteRange, .txn, .compact, .leaseGrant, .leaseRevoke, .lock, .unlock, .campaign, .proclaim,
            .resign, .hash, .hashKV, .alarm, .snapshot, .defragment, .memberAdd, .memberRemove, .memberUpdate,
            .memberPromote, .moveLeader, .downgrade, .authEnable, .authDisable, .authenticate, .userAdd, .userGet,
            .userList, .userDelete, .userChangePassword, .userGrantRole, .userRevokeRole, .roleAdd, .roleGet, .roleList,
            .roleDelete, .roleGrantPermission, .roleRevokePermission:
            true
        }
    }
}

extension EtcdError {
    /// The errors with which the member denies a client that is not authenticated or lacks a permission.
    static let refusals: [EtcdError] = [
        .permissionDenied, .invalidAuthToken, .userEmpty, .userNotFound, .oldAuthRevision,
    ]

    var isRefusal: Bool { Self.refusals.contains(self) }
}
