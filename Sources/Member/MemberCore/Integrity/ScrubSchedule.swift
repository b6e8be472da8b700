internal import MartletApply
internal import MartletBackend
internal import Platform

/// When the pages of the backend file are verified apart from copies: those in use by reads, every few seconds; and all
/// of them by a scrub, which the backend thread takes one step at a time.
struct ScrubSchedule {
    /// How long a read relies on an earlier verification of its page. A page seldom leaves the memory sooner.
    private static let trustPeriod: Duration = .seconds(10)
    /// With the shortest pause a scrub reads 55 GB in a day.
    private static let pauses: ClosedRange<Duration> = .milliseconds(100) ... .seconds(1)

    private let interval: Duration?
    private var trustedUntil: Instant
    private var passBegan: Instant
    /// Nil while the backend thread has a step, and if there are no scrubs.
    private var nextStep: Instant?

    /// The start has just verified the whole file.
    init(_ configuration: MemberConfiguration, now: Instant) {
        interval = configuration.scrubInterval
        trustedUntil = now + Self.trustPeriod
        passBegan = now + (interval ?? .zero)
        nextStep = interval == nil ? nil : passBegan
    }

    /// Called once a tick.
    /// - Returns: whether the backend thread is to take a step now.
    mutating func tick(_ context: MemberContext) -> Bool {
        if context.now >= trustedUntil {
            trustedUntil = context.now + Self.trustPeriod
            context.applier.backend.committedVersion.forgetVerifiedPages()
        }
        guard let due = nextStep, context.now >= due, !context.hasDamagedPage else { return false }
        nextStep = nil
        return true
    }

    /// - Parameter isComplete: whether the step was the last of its pass.
    mutating func stepEnded(isComplete: Bool, _ context: MemberContext) {
        guard let interval else { preconditionFailure("a step of a scrub that is switched off") }
        guard isComplete else {
            // A pass takes about half of the interval, and a small file less.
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
