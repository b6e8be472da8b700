internal import Base
package import MartletMemberCore
internal import MartletMembership
package import Platform

// Reads the files that tell this member's cluster from another one with the same IDs.
extension Bootstrapper {
    /// Refuses to start a member that an earlier run has found to be in the place of another cluster's member.
    func refuseDisplacedMember() throws(MemberError) {
        guard (try? disk.exists(configuration.displacementMarkerPath)) == true else { return }
        throw configuration.refusalOfDisplacement("in an earlier run another cluster has called this member as its own")
    }

    /// Prepares the files for the log that is about to be created. The identity of a former log says nothing about it.
    func resetIdentity() throws(MemberError) {
        let isAlone = configuration.initialCluster.allSatisfy { $0.name == configuration.name }
        try attempt("prepare the files for the cluster's identity") {
            try IdentityFile(configuration, on: disk).remove()
            if isAlone, configuration.joining == nil { try disk.createMarker(configuration.loneBootstrapMarkerPath) }
        }
    }

    /// Gives the member its stored identity. If the file is unreadable, the member gets the identity from its peers
    /// again: refusing to start could cost the quorum, although the data are intact.
    mutating func restoreIdentity(of member: inout RestoredMember) {
        member.hasBootstrappedAlone = (try? disk.exists(configuration.loneBootstrapMarkerPath)) == true
        var generator = SeededGenerator(seed: seed)
        member.identityRandom = generator.next()
        do throws(IdentityFile.Unreadable) {
            member.identity = try IdentityFile(configuration, on: disk).read(of: member.localID, in: member.clusterID)
        } catch {
            lines.append(LogLine(.warn, "ignoring the stored identity of the cluster", ["error": "\(error)"]))
        }
    }
}

extension MemberConfiguration {
    /// Durably records that another cluster has called this member as its own. The marker of the bootstrap is moved
    /// and not copied, so the operator who removes the new one also ends the check.
    package func recordDisplacement(on disk: any Disk) throws(DiskError) {
        try disk.rename(loneBootstrapMarkerPath, to: displacementMarkerPath)
        try disk.syncDirectory(memberDirectory)
    }
}
