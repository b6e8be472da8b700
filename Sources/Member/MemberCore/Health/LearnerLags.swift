internal import Base
internal import Platform
internal import RaftCore

/// Measures on a leader how long committed entries wait until each learner has stored them. Writes of that age would be
/// lost if the cluster were recovered from the learner. The member calls `update` once a tick.
///
/// The leader measures this because a learner behind a slow link does not know which entries it lacks.
struct LearnerLags {
    private var waits: [(learner: MemberID, wait: IndexWait)] = []

    /// The lag of each learner, ordered by ID. The list is empty on a member that does not lead.
    var all: [(learner: MemberID, lag: Duration)] { waits.map { ($0.learner, $0.wait.duration) } }

    mutating func update(_ context: MemberContext) {
        guard context.node.isLeader, !context.confState.learners.isEmpty else { return waits = [] }
        let progress: ProgressMap = context.node.status.progress
        waits = context.node.configuration.learners.ids.map { learner in
            var wait: IndexWait = waits.first { $0.learner == learner }?.wait ?? IndexWait()
            wait.update(reached: progress[learner]?.match ?? .zero, target: context.node.committed, at: context.now)
            return (learner, wait)
        }
    }
}
