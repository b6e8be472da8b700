internal import MartletApply
internal import MartletBackend
internal import Platform

/// Paces the *backfill*, which rewrites the pages that etcd wrote so that each stores its checksum. Each step is a part
/// of a commit of the backend.
///
/// The member calls `tick` once a tick, and begins a commit if `dueBytes` is above 0. It reports every commit with
/// `commitBegan` and `commitEnded`.
struct BackfillSchedule {
    private static let stepBytes: Int = 1 << 20
    /// The time from the end of one step to the beginning of the next, so a slow disk gets fewer steps.
    private static let pause: Duration = .milliseconds(200)

    private enum State {
        case pausing(until: Instant)
        case due
        case committing
    }

    private var state: State = .pausing(until: Instant(nanoseconds: 0))
    /// Whether the log says that a backfill has begun, and not yet that it has ended.
    private var isAnnounced: Bool = false

    /// The bytes of pages that a commit should rewrite if it begins now.
    var dueBytes: Int { if case .due = state { Self.stepBytes } else { 0 } }

    /// Decides whether a step is due.
    /// - Parameter isPublished: Whether the member has applied its own attributes since its start. Until then the file
    ///   may hold an outdated term of etcd 3.4, which the next start would trust after a commit of this member.
    mutating func tick(isPublished: Bool, isDiskFull: Bool, _ context: MemberContext) {
        let pages: Int = context.applier.backend.pagesWithoutChecksum
        if pages == 0, isAnnounced {
            isAnnounced = false
            context.log(.info, "all pages of the backend have checksums", ["path": context.configuration.backendPath])
        }
        guard pages > 0, isPublished, !isDiskFull, !context.hasDamagedPage, case .pausing(let end) = state,
            context.now >= end
        else { return }
        state = .due
        guard !isAnnounced else { return }
        isAnnounced = true
        context.log(
            .info, "adding checksums to the pages that etcd wrote",
            ["path": context.configuration.backendPath, "pages": "\(pages)"])
    }

    mutating func commitBegan() {
        if case .due = state { state = .committing }
    }

    mutating func commitEnded(_ context: MemberContext) {
        if case .committing = state { state = .pausing(until: context.now + Self.pause) }
    }
}
