internal import Base
internal import MartletMemberCore
internal import Platform

// Reads the files that tell this member's cluster from another one with the same IDs.
extension Bootstrapper {
    /// Refuses to start a member that an earlier run has found to be in the place of another cluster's member.
    func refuseDisplacedMember() throws(MemberError) {
        guard (try? disk.exists(configuration.displacementMarkerPath)) == true else { return }
        throw configuration.refusalOfDisplacement("in an earlier run another cluster has called this member as its own")
    }

    /// Removes the identity of a former log, which says nothing about the log that is about to be created.
    func forgetIdentity() throws(MemberError) {
        try attempt("remove the identity of a former cluster") { try IdentityFile(configuration, on: disk).remove() }
    }

    /// Gives the member its stored identity. If the file is unreadable, the member gets the identity from its peers
    /// again: refusing to start could cost the quorum, although the data are intact.
    mutating func restoreIdentity(of member: inout RestoredMember) {
        var generator = SeededGenerator(seed: seed)
        member.identityRandom = generator.next()
        do throws(IdentityFile.Unreadable) {
            member.identity = try IdentityFile(configuration, on: disk).read(of: member.localID, in: member.clusterID)
        } catch {
            lines.append(LogLine(.warn, "ignoring the stored identity of the cluster", ["error": "\(error)"]))
        }
    }
}
