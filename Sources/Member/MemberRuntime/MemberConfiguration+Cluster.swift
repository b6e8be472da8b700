public import Base
public import MartletMemberCore
package import MartletMembership
internal import MartletWAL
public import Platform

extension MemberConfiguration {
    package var initialMembers: InitialMembers {
        var members = InitialMembers(initialCluster, token: initialClusterToken, name: name, peerURLs: peerURLs)
        members.resolvedURLs = resolvedURLs
        return members
    }

    /// Performs the checks of `--initial-cluster` that need no other member.
    /// - Throws: `.configuration`.
    public func validateInitialCluster(joins: Bool) throws(MemberError) {
        do { try initialMembers.validate(joins: joins) } catch { throw MemberError(.configuration, "\(error)") }
    }

    /// The ID that this member has in the cluster that `initialCluster` and the token describe.
    /// - Throws: `.configuration` when it is not in the list.
    public func initialMemberID() throws(MemberError) -> MemberID {
        do { return try initialMembers.localID() } catch { throw MemberError(.configuration, "\(error)") }
    }

    /// Returns whether the member has a WAL from an earlier start. If so, the settings for bootstrapping and joining
    /// are ignored.
    public func hasLog(on disk: any Disk) throws(MemberError) -> Bool {
        do { return try WriteAheadLog.exists(on: disk, directory: effectiveWALDirectory) } catch {
            throw MemberError(.dataDirectory, "cannot look for a log: \(error)")
        }
    }
}
