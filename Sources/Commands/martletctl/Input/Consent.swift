internal import Base
internal import MartletCommandSupport

extension StandardInput {
    /// Asks whether a plan that has been shown is to be carried out. An input that has ended says no.
    static func requireConsent(_ question: String) async throws {
        Terminal.note("\(question) Type yes to go on.")
        let answer: String? = await nextLine().map { String(decoding: $0, as: UTF8.self).trimmingWhitespace }
        guard ["y", "yes"].contains(answer?.lowercased()) else {
            throw CommandFailure(.failed, "nothing was changed" + (answer == nil ? "; --yes does not ask" : ""))
        }
    }
}
