internal import Base
internal import MartletCommandSupport

extension StandardInput {
    /// Asks the user to confirm the plan that was just shown, and throws unless the answer is yes. The end of the input
    /// counts as no.
    static func requireConsent(_ question: String) async throws {
        Terminal.note("\(question) Type yes to go on.")
        let answer: String? = await nextLine().map { String(decoding: $0, as: UTF8.self).trimmingWhitespace }
        guard ["y", "yes"].contains(answer?.lowercased()) else {
            throw CommandFailure(.failed, "nothing was changed" + (answer == nil ? "; --yes does not ask" : ""))
        }
    }
}
