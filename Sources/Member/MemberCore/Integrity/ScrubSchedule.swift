internal import MartletApply
internal import MartletBackend
internal import Platform

/// Schedules the verification of the backend file's pages, in addition to the one during copies. Pages that reads use
/// are verified again every few seconds. All pages are verified by a scrub, which the backend thread runs one step at a
/// time.
struct ScrubSchedule {
    /// How long reads trust an earlier verification of a page. A page seldom leaves the page cache sooner.
    private static let trustPeriod: Duration = .seconds(10)
    /// The range of the pause between two steps. With the shortest pause a scrub reads 55 GB a day.
    private static let pauses: ClosedRange<Duration> = .milliseconds(100) ... .seconds(1)

    private let interval: Duration?
    private var trustedUntil: Instant
    private var passBegan: Instant
    /// The time of the next step. It is nil while the backend thread is running a step, and if scrubs are off.
    private var nextStep: Instant?

    /// Schedules the first scrub for one interval from now, because start-up has just verified the whole file.
    init(_ configuration: MemberConfiguration, now: Instant) {
        interval = configuration.scrubInterval
        trustedUntil = now + Self.trustPeriod
        passBegan = now + (interval ?? .zero)
        nextStep = interval == nil ? nil : passBegan
    }

    /// Returns whether the backend thread should run a step of the scrub now. The member calls this once a tick.
    mutating func tick(_ context: MemberContext) -> Bool {
        if context.now >= trustedUntil {
            trustedUntil = context.now + Self.trustPeriod
            context.applier.backend.committedVersion.forgetVerifiedPages()
        }
        guard let due = nextStep, context.now >= due, !context.hasDamagedPage else { return false }
        nextStep = nil
        return true
    }

    /// Schedules the next step of the scrub after the backend thread has finished one.
    /// - Parameter isComplete: Whether the step was the last of its pass.
    mutating func stepEnded(isComplete: Bool, _ context: MemberContext) {
        guard let interval else { preconditionFailure("a step of a scrub that is switched off") }
        guard isComplete else {
            // The steps are spaced so that a pass takes about half of the interval, or less for a small file.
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
