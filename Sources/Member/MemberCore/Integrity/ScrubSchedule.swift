internal import MartletApply
internal import MartletBackend
internal import Platform

/// Schedules checks of the backend file's pages for damage, in addition to the checks made when the file is copied.
/// Pages that reads use are verified again every few seconds. A *scrub* verifies all pages, and the backend thread runs
/// it one step at a time.
struct ScrubSchedule {
    /// How long reads trust an earlier verification of a page. A page seldom leaves the page cache sooner.
    private static let trustPeriod: Duration = .seconds(10)
    /// The range of the pause between two steps of the background check of all pages. With the shortest pause the check
    /// reads 55 GB a day.
    private static let pauses: ClosedRange<Duration> = .milliseconds(100) ... .seconds(1)

    private let interval: Duration?
    private var trustedUntil: Instant
    private var passBegan: Instant
    /// The time of the next step of the background page check. It is nil while a step is running, and if the check is
    /// off.
    private var nextStep: Instant?

    /// Schedules the first check of all pages for one interval from now, because start-up has just verified the whole
    /// file.
    init(_ configuration: MemberConfiguration, now: Instant) {
        interval = configuration.scrubInterval
        trustedUntil = now + Self.trustPeriod
        passBegan = now + (interval ?? .zero)
        nextStep = interval == nil ? nil : passBegan
    }

    /// Returns whether the backend thread should run a step of the check of all pages now. The member calls this once a
    /// tick.
    mutating func tick(_ context: MemberContext) -> Bool {
        if context.now >= trustedUntil {
            trustedUntil = context.now + Self.trustPeriod
            context.applier.backend.committedVersion.forgetVerifiedPages()
        }
        guard let due = nextStep, context.now >= due, !context.hasDamagedPage else { return false }
        nextStep = nil
        return true
    }

    /// Schedules the next step of the check of all pages, after the backend thread has finished one.
    /// - Parameter isComplete: Whether the step has reached the end of the file.
    mutating func stepEnded(isComplete: Bool, _ context: MemberContext) {
        guard let interval else { preconditionFailure("a step of a scrub that is switched off") }
        guard isComplete else {
            // The steps are spaced so that checking the whole file takes about half of `--backend-scrub-interval`, or
            // less for a small file.
            let steps: Int = 1 + context.applier.backend.sizeInUse / MemberLimits.scrubStepBytes
            nextStep = context.now + min(max(interval / (2 * steps), Self.pauses.lowerBound), Self.pauses.upperBound)
            return
        }
        context.log(
            .info, "verified all pages of the backend",
            ["path": context.configuration.backendPath, "took": "\((context.now - passBegan).inSeconds)s"])
        passBegan = max(context.now, passBegan + interval)
        nextStep = passBegan
    }
}
