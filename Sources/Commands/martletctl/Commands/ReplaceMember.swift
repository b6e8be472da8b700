internal import ArgumentParser
internal import Base
internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport
internal import MartletUsage

extension MemberCommands {
    struct Replace: ClientCommand {
        static let configuration: CommandConfiguration = .init(
            "member replace ID", "Removes a member, adds a learner, and promotes it when it has caught up.",
            """
              martletctl member replace 8e9e05c52164694d --peer-urls http://10.0.0.4:2380

            It shows its plan and asks. Then it prints the flags of the new member, and waits for you to start it. A \
            standby stays a learner. \
            With -w json it prints a line after the addition, and one after the promotion.
            """)
        /// The time limit for removing the old member and adding the new one.
        private static let exchangeTimeout: Duration = .seconds(30)

        @OptionGroup(visibility: .hidden) var globals: Globals
        @Argument(help: .private) var operands: [String] = []
        @Option(help: "The new member's name; by default the old one's.") var name: String?
        @Option(help: "Where the others reach the new member; by default as the old one.") var peerUrls: CommaList?
        @Option(help: "The time for the new member to start and catch up.") var wait: Timeout = Timeout(seconds: 3600)
        @Option(help: "The lowest of all members, if a learner stands by and some do not tell it.") var maxLearners:
            Int?
        @Flag(help: "Leaves the new member a learner, even if the old one votes.") var learner: Bool = false
        @Flag(help: "Makes the new member a voter, even if the old one is a learner.") var promote: Bool = false
        @Flag(help: "Does not ask.") var yes: Bool = false

        func run(_ session: Session) async throws {
            try session.requireFormat(.simple, .json)
            let id: UInt64 = try hexadecimal(
                operands.only("member replace takes one member ID; `member list` shows them"), of: "member")
            let plan: MemberReplacement = try MemberReplacement(
                of: id, name: name, peerURLs: peerUrls?.values,
                among: try await session.client.members())
            let learner: Bool = try staysLearner(in: plan)
            var settings: EtcdClient.Configuration = try session.settings
            try await plan.checkLearnerCapacity {
                await MemberFlags(at: plan.others.flatMap(\.clientURLs), settings).learnerLimit(
                    of: plan.others.map(\.id), given: maxLearners)
            }
            let isJSON: Bool = session.printer.format == .json
            if !isJSON || !yes { (isJSON ? Terminal.note : Terminal.print)(describe(plan, learner: learner)) }
            if !yes { try await StandardInput.requireConsent("Replace the member?") }
            // Talk to the remaining voters, because the given endpoints may be those of the leaving member or of a
            // learner of etcd, which refuses these calls.
            let unfit: [String] = (plan.old?.clientURLs ?? []) + plan.others.filter(\.isLearner).flatMap(\.clientURLs)
            settings.endpoints.removeAll { endpoint in
                unfit.contains { $0 == endpoint || $0.hasSuffix("//" + endpoint) }
            }
            settings.endpoints += plan.voters.flatMap(\.clientURLs)
            let client: EtcdClient = try session.start(settings)
            do {
                let added: Member = try await plan.exchange(at: client, until: .now + Self.exchangeTimeout)
                if added.isLearner { announce(added, plan, learner: learner, asJSON: isJSON) }
                if learner { return }
                try await LearnerPromotion.run(added.id, at: client, within: wait.duration)
                let newID: String = String(added.id, radix: 16)
                Terminal.print(
                    isJSON
                        ? JSON.fields(["step": .string("promoted"), "id": .string(newID)]).text
                        : "Member \(newID) has caught up, and votes.")
            } catch let error as ClientError {
                var again: [String] = [
                    "martletctl", "member", "replace", String(id, radix: 16), "--name", plan.name, "--peer-urls",
                    plan.peerURLs.joined(separator: ","),
                ]
                again.append(learner ? "--learner" : "--promote")
                if let maxLearners { again.append("--max-learners=\(maxLearners)") }
                throw CommandFailure(
                    .failed, "\(error)\nTo continue: \(again.map(ShellWord.quote).joined(separator: " "))")
            }
        }

        /// Returns whether the new member stays a learner. It gets the old member's role, unless a flag says otherwise.
        private func staysLearner(in plan: MemberReplacement) throws -> Bool {
            guard !(learner && promote) else {
                throw CommandFailure(.arguments, "give --learner or --promote, not both")
            }
            if learner || promote { return learner }
            if let old = plan.old { return old.isLearner }
            // The old member is already gone, and nothing records whether it was a voter. If an even number of voters
            // remains, assume that it was one, because clusters usually have three or five.
            guard plan.voters.count.isMultiple(of: 2) else {
                throw CommandFailure(
                    .failed,
                    "member \(String(plan.oldID, radix: 16)) is gone, and may have been a standby: add --learner to "
                        + "leave its successor one, or --promote to make it a voter")
            }
            return false
        }

        private func describe(_ plan: MemberReplacement, learner: Bool) -> String {
            func text(_ name: String, _ urls: [String]) -> String {
                "\(SafeText.word(name.utf8)) at \(SafeText.word(urls.joined(separator: ",").utf8))"
            }
            let id = String(plan.oldID, radix: 16)
            let new = text(plan.name, plan.peerURLs)
            guard let old = plan.old else {
                return "Member \(id) is gone." + (learner ? "" : " Promote \(new) when it has caught up.")
            }
            let promotion: String =
                "\n3. Promote it when it has caught up. Until then the cluster has "
                + "\(counted(plan.voters.count, "voter"))."
            return """
                1. Remove member \(id), \(text(old.name, old.peerURLs)), for good.
                2. Add \(new) as a learner.\(learner ? "" : promotion)
                """
        }

        private func announce(_ added: Member, _ plan: MemberReplacement, learner: Bool, asJSON: Bool) {
            let flags: [String] = [
                "--name", plan.name, "--initial-cluster-state", "existing", "--initial-cluster", plan.initialCluster,
                "--initial-advertise-peer-urls", plan.peerURLs.joined(separator: ","),
            ]
            let id: String = String(added.id, radix: 16)
            let waiting: String = learner ? "" : "\nWaiting for it to catch up."
            Terminal.print(
                asJSON
                    ? JSON.fields([
                        "step": .string("added"), "id": .string(id), "flags": .array(flags.map { .string($0) }),
                    ])
                    .text
                    : """
                    Member \(id) is added. Start it with an empty data directory, its other flags, and:
                      \(flags.map(ShellWord.quote).joined(separator: " "))\(waiting)
                    """)
        }
    }
}
