internal import Base
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership

// Applies requests that change alarms, the attributes of members, the cluster version and the downgrade state.
extension Applier {
    func changeAlarms(
        _ bytes: [UInt8], at range: Range<Int>, header: ResponseHeader, into out: inout [UInt8]
    ) throws(StoreError) {
        let command = try decoding { () throws(WireError) in try AlarmCommand(bytes, at: range) }
        let alarm = Alarm(member: MemberID(command.member), kind: AlarmKind(rawValue: command.alarm))
        var answer: [Alarm] = []
        switch command.action {
        case .get: answer = alarm.kind == .none ? alarms.all : alarms.all.filter { $0.kind == alarm.kind }
        case .activate:
            guard alarm.kind != .none else { break }
            alarms.raise(alarm, storingIn: backend)
            answer = [alarm]
        case .deactivate: if alarms.clear(alarm, storingIn: backend) { answer = [alarm] }
        case .unknown: break
        }
        appendHeader(header, to: &out)
        for alarm in answer { Wire.appendBytesField(2, alarm.encoded, to: &out) }
    }

    /// Applies an update of the cluster's attributes.
    func applyUpdate(_ update: ClusterAttributeUpdate) throws(StoreError) {
        do throws(MembershipError) {
            switch update {
            case .version(let text): cluster.setVersion(try SemanticVersion(parsing: text), storingIn: backend)
            case .attributes(let member, let name, let urls):
                try cluster.updateAttributes(of: member, name: name, clientURLs: urls, storingIn: backend)
            }
        } catch .idNotFound {
            throw .rejected(.memberNotFound)
        } catch {
            throw .rejected(EtcdError(.invalidArgument, "\(error)"))
        }
    }

    func setDowngrade(_ bytes: [UInt8], at range: Range<Int>) throws(StoreError) {
        let (enabled, target) = try decoding { () throws(WireError) in try Self.downgrade(bytes, at: range) }
        cluster.setDowngrade(DowngradeInfo(isEnabled: enabled, targetText: target), storingIn: backend)
    }

    /// Decodes a `DowngradeInfoSetRequest`.
    static func downgrade(_ bytes: [UInt8], at range: Range<Int>) throws(WireError) -> (isEnabled: Bool, to: String) {
        let request = try WireMessage(bytes, in: range)
        return (try request.bool(1), try request.text(2))
    }

    /// Applies a request of the v2 API if it sets a member's attributes or the cluster version. Invalid requests are
    /// ignored, as etcd's v2 store ignored them.
    func apply(_ request: V2Request, at index: LogIndex) {
        v2.note(request, at: index)
        if let update = ClusterAttributeUpdate(request) { try? applyUpdate(update) }
    }
}
