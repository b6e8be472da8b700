import Foundation
import TestSupport

/// `martletctl doctor` must name the sick member and the cause, and blame no other.
struct DrillDoctor: Sendable {
    struct Finding: Decodable {
        var severity: String
        var check: String
        var subject: String
    }

    private let command: [String]
    /// Nil for a fault that need not be an outage.
    private let cause: String?
    /// Whether an error of the sick member can be true: the fault is an outage, or the row lets its calls fail.
    private let mayBlameSick: Bool
    /// The check whose error is true for the whole cluster: a tenant that is filled at all members may overshoot.
    private let expectedError: String?

    init(_ drill: Drill) {
        // A starved member takes half a second for each round trip of a handshake.
        command = drill.ctl(["doctor", "-w", "json", "--command-timeout=\(drill.row.fault == .starved ? 8 : 3)s"])
        cause =
            switch drill.row.fault {
            case .frozen, .silent: "unreachable"
            case .slowDisk, .hangingDisk, .pausingDisk, .fullDisk, .fullDataDisk: "disk"
            case .starved: "slow"
            case .steppingClock: "clock"
            case .pausing, .pausingLinks, .unevenDisk, .unevenLinks, .nearlyFullDisk, .slowLink, .replacedCertificates,
                .restored, .slowClients, .nameServers, .flippedBytes, .killsBesideTenant:
                nil
            }
        mayBlameSick = cause != nil || drill.row.outcome != .served
        expectedError = drill.row.fault == .killsBesideTenant ? "tenant-limit" : nil
    }

    func findings() async throws -> [Finding] {
        let result = try await Subprocess.run(command[0], Array(command.dropFirst()))
        guard let found = try? JSONDecoder().decode([String: [Finding]].self, from: Data(result.output))["findings"]
        else { throw ClusterUnderTest.Failed(description: "doctor: \(result.errorText)") }
        return found
    }

    func examine(after pause: Duration) -> Task<Void, any Error> {
        Task {
            try await Task.sleep(for: pause)
            let (found, sick) = (try await findings(), "m\(Drill.victim + 1)")
            let errors = found.filter { $0.severity == "error" && $0.check != expectedError }
            guard cause == nil || found.contains(where: { $0.check == cause && $0.subject == sick }),
                !errors.contains(where: { !mayBlameSick || $0.subject != sick })
            else { throw ClusterUnderTest.Failed(description: "the doctor finds \(found), not \(cause ?? "nothing")") }
        }
    }
}
