internal import Base

// The text formats of etcd's log lines and test transcripts.

extension MessageType {
    /// The name in raftpb, such as `MsgApp`.
    public var name: String {
        switch self {
        case .hup: "MsgHup"
        case .beat: "MsgBeat"
        case .propose: "MsgProp"
        case .append: "MsgApp"
        case .appendResponse: "MsgAppResp"
        case .vote: "MsgVote"
        case .voteResponse: "MsgVoteResp"
        case .snapshot: "MsgSnap"
        case .heartbeat: "MsgHeartbeat"
        case .heartbeatResponse: "MsgHeartbeatResp"
        case .unreachable: "MsgUnreachable"
        case .snapshotStatus: "MsgSnapStatus"
        case .checkQuorum: "MsgCheckQuorum"
        case .transferLeader: "MsgTransferLeader"
        case .timeoutNow: "MsgTimeoutNow"
        case .readIndex: "MsgReadIndex"
        case .readIndexResponse: "MsgReadIndexResp"
        case .preVote: "MsgPreVote"
        case .preVoteResponse: "MsgPreVoteResp"
        case .storageAppend: "MsgStorageAppend"
        case .storageAppendResponse: "MsgStorageAppendResp"
        case .storageApply: "MsgStorageApply"
        case .storageApplyResponse: "MsgStorageApplyResp"
        case .forgetLeader: "MsgForgetLeader"
        }
    }
}

extension Role {
    /// The name in etcd's status and logs, such as `StateLeader`.
    public var name: String {
        switch self {
        case .follower: "StateFollower"
        case .candidate: "StateCandidate"
        case .leader: "StateLeader"
        case .preCandidate: "StatePreCandidate"
        }
    }
}

extension ProgressState {
    /// The name in etcd's status and logs, such as `StateProbe`.
    public var name: String {
        switch self {
        case .probe: "StateProbe"
        case .replicate: "StateReplicate"
        case .snapshot: "StateSnapshot"
        }
    }
}

extension EntryType {
    /// The name in raftpb.
    public var name: String {
        switch self {
        case .normal: "EntryNormal"
        case .confChange: "EntryConfChange"
        case .confChangeV2: "EntryConfChangeV2"
        }
    }
}

extension ConfChangeType {
    /// The name in raftpb.
    public var name: String {
        switch self {
        case .addNode: "ConfChangeAddNode"
        case .removeNode: "ConfChangeRemoveNode"
        case .updateNode: "ConfChangeUpdateNode"
        case .addLearnerNode: "ConfChangeAddLearnerNode"
        }
    }
}

extension ConfChangeTransition {
    /// The name in raftpb.
    public var name: String {
        switch self {
        case .auto: "ConfChangeTransitionAuto"
        case .jointImplicit: "ConfChangeTransitionJointImplicit"
        case .jointExplicit: "ConfChangeTransitionJointExplicit"
        }
    }
}

extension MemberID {
    /// The ID as etcd's transcripts print it for a message's sender or recipient.
    var target: String {
        switch self {
        case .none: "None"
        case .localAppendThread: "AppendThread"
        case .localApplyThread: "ApplyThread"
        default: description
        }
    }
}

extension MajorityConfig: CustomStringConvertible {
    public var description: String { "(\(ids.map(\.description).joined(separator: " ")))" }
}

extension JointConfig: CustomStringConvertible {
    public var description: String { isJoint ? "\(incoming)&&\(outgoing)" : incoming.description }
}

extension MembershipConfig: CustomStringConvertible {
    public var description: String {
        var text = "voters=\(voters)"
        if !learners.isEmpty { text += " learners=\(learners)" }
        if !learnersNext.isEmpty { text += " learners_next=\(learnersNext)" }
        if autoLeave { text += " autoleave" }
        return text
    }
}

extension Progress: CustomStringConvertible {
    public var description: String {
        var text = "\(state.name) match=\(match) next=\(next)"
        if isLearner { text += " learner" }
        if isPaused { text += " paused" }
        if pendingSnapshot > .zero { text += " pendingSnap=\(pendingSnapshot)" }
        if !recentActive { text += " inactive" }
        if inflightCount > 0 {
            text += " inflight=\(inflightCount)"
            if inflightsFull { text += "[full]" }
        }
        return text
    }
}

extension ProgressMap: CustomStringConvertible {
    /// One line per member, each ended by a newline.
    public var description: String {
        ids.indices.map { "\(ids[$0].rawValue): \(self[at: $0])\n" }.joined()
    }
}

extension HardState: CustomStringConvertible {
    public var description: String {
        "Term:\(term)" + (vote == .none ? "" : " Vote:\(vote.rawValue)") + " Commit:\(commit)"
    }
}

extension ConfState {
    /// The membership as etcd's test transcripts print it.
    package var text: String {
        func list(_ ids: [MemberID]) -> String { "[\(ids.map { String($0.rawValue) }.joined(separator: " "))]" }
        return
            "Voters:\(list(voters)) VotersOutgoing:\(list(votersOutgoing)) Learners:\(list(learners)) LearnersNext:\(list(learnersNext)) AutoLeave:\(autoLeave)"
    }

    /// The membership in protobuf's text format, for log lines.
    var protobufText: String {
        func list(_ name: String, _ ids: [MemberID]) -> [String] { ids.map { "\(name):\($0.rawValue)" } }
        let fields =
            list("voters", voters) + list("learners", learners) + list("voters_outgoing", votersOutgoing)
            + list("learners_next", learnersNext)
        return (fields + (autoLeave ? ["auto_leave:true"] : [])).joined(separator: " ")
    }
}

extension Snapshot {
    /// The snapshot as etcd's test transcripts print it, without its data.
    package var text: String { "Index:\(metadata.index) Term:\(metadata.term) ConfState:\(metadata.confState.text)" }
}

extension ConfChangeSingle: CustomStringConvertible {
    /// The change in etcd's notation: for node 1, `v1` adds it as a voter, `l1` adds it as a learner, `r1` removes it
    /// and `u1` updates it.
    public var description: String {
        switch type {
        case .addNode: "v\(nodeID.rawValue)"
        case .addLearnerNode: "l\(nodeID.rawValue)"
        case .removeNode: "r\(nodeID.rawValue)"
        case .updateNode: "u\(nodeID.rawValue)"
        }
    }
}

extension Entry {
    /// The entry as etcd's test transcripts print it: term, index, type, and the data as a quoted string or as
    /// configuration changes.
    package var text: String {
        let formatted: String
        switch type {
        case .normal: formatted = quoted(data)
        case .confChange, .confChangeV2:
            if let change = try? ConfChangeV2.carried(by: self) {
                formatted = change.changes.map(\.description).joined(separator: " ")
            } else {
                formatted = "malformed \(quoted(data))"
            }
        }
        return "\(term)/\(index) \(type.name)" + (formatted.isEmpty ? "" : " \(formatted)")
    }
}

extension Message {
    /// Formats the message as etcd's test transcripts do. Lines after the first begin with `indent`.
    package func text(indent: String = "") -> String {
        var text = "\(from.target)->\(to.target) \(type.name) Term:\(term) Log:\(logTerm)/\(index)"
        if reject { text += " Rejected (Hint: \(rejectHint))" }
        if commit > .zero { text += " Commit:\(commit)" }
        if vote != .none { text += " Vote:\(vote.rawValue)" }
        if entries.count == 1 {
            text += " Entries:[\(entries[0].text)]"
        } else if entries.count > 1 {
            text += " Entries:["
            for entry in entries { text += "\n\(indent)  \(entry.text)" }
            text += "\n\(indent)]"
        }
        if let snapshot, !snapshot.isEmpty { text += "\n\(indent)  Snapshot: \(snapshot.text)" }
        if !responses.isEmpty {
            text += " Responses:["
            for response in responses { text += "\n\(indent)  \(response.text(indent: indent + "  "))" }
            text += "\n\(indent)]"
        }
        return text
    }
}

extension RaftLog: CustomStringConvertible {
    @usableFromInline var description: String {
        "committed=\(committed), applied=\(applied), applying=\(applying), unstable.offset=\(unstable.offset), unstable.offsetInProgress=\(unstable.offsetInProgress), len(unstable.Entries)=\(unstable.entries.count)"
    }
}

/// The text of a configuration change in the log line that refuses it.
func describe(proposed entry: Entry, _ change: ConfChangeV2) -> String {
    var text = "transition:\(change.transition.name)"
    for single in change.changes {
        text += " changes:{type:\(single.type.name) node_id:\(single.nodeID.rawValue)}"
    }
    if !change.context.isEmpty { text += " context:\(quoted(change.context))" }
    return text
}

/// Formats bytes as a double-quoted string with Go's escape sequences.
package func quoted(_ bytes: [UInt8]) -> String {
    var text = "\""
    var decoder = UTF8()
    var position = 0
    while position < bytes.count {
        // Decoding restarts at every character, so that an invalid one consumes only one byte.
        var rest = bytes[position...].prefix(4).makeIterator()
        decoder = UTF8()
        guard case .scalarValue(let scalar) = decoder.decode(&rest) else {
            text += "\\x" + Hexadecimal.padded(bytes[position])
            position += 1
            continue
        }
        position += UTF8.width(scalar)
        switch scalar {
        case "\"": text += "\\\""
        case "\\": text += "\\\\"
        case "\u{07}": text += "\\a"
        case "\u{08}": text += "\\b"
        case "\u{0C}": text += "\\f"
        case "\n": text += "\\n"
        case "\r": text += "\\r"
        case "\t": text += "\\t"
        case "\u{0B}": text += "\\v"
        default:
            if isPrintable(scalar) {
                text.unicodeScalars.append(scalar)
            } else if scalar.value < 0x80 {
                text += "\\x" + Hexadecimal.padded(UInt8(scalar.value))
            } else if scalar.value < 0x10000 {
                text += "\\u" + Hexadecimal.padded(UInt16(scalar.value))
            } else {
                text += "\\U" + Hexadecimal.padded(scalar.value)
            }
        }
    }
    return text + "\""
}

/// Whether `scalar` is printed without an escape: a letter, mark, number, punctuation, symbol or the ASCII space.
private func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
    if scalar.value < 0x80 { return scalar.value >= 0x20 && scalar.value < 0x7F }
    switch scalar.properties.generalCategory {
    case .control, .format, .surrogate, .privateUse, .unassigned, .spaceSeparator, .lineSeparator,
        .paragraphSeparator:
        return false
    default: return true
    }
}
