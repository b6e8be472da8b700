import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// Members of Martlet and etcd keep equal data, in whatever form requests come.
@Suite(.serialized, .needsOwnProcess) struct OddRequestTests {
    static let isSoak = ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil

    enum Mix: String, CaseIterable {
        case martletAndTwo35 = "Martlet and two etcds 3.5.1"
        case twoMartletsAnd35 = "two Martlets and etcd 3.5.1"
        case martletAndTwo37 = "Martlet and two etcds 3.7"
        /// The control: what divides these is no fault of Martlet's, and does not belong into the requests.
        case three35 = "three etcds 3.5.1"

        static let tested = isSoak ? allCases : allCases.filter { $0 != .three35 }

        var peers: OddRequestGenerator.EtcdVersion { self == .martletAndTwo37 ? .v37 : .v35 }

        var etcd: ServerProgram? {
            peers == .v37 ? Programs.etcd37(for: rawValue) : Programs.etcd35(for: rawValue)
        }

        func programs(_ martlet: ServerProgram, _ etcd: ServerProgram) -> [ServerProgram] {
            switch self {
            case .martletAndTwo35, .martletAndTwo37: [martlet, etcd, etcd]
            case .twoMartletsAnd35: [martlet, etcd, martlet]
            case .three35: [etcd, etcd, etcd]
            }
        }
    }

    /// Nobody syncs: the machine does not stop. Elections wait longer than a busy machine takes.
    private static let arguments = ["--unsafe-no-fsync", "--heartbeat-interval", "300", "--election-timeout", "3000"]

    @Test(arguments: Mix.tested) func membersKeepEqualData(mix: Mix) async throws {
        guard let martlet = Programs.martlet(for: "odd requests"), let etcd = mix.etcd else { return }
        for seed in Self.isSoak ? UInt64(1)...3 : 1...1 {
            try await ClusterUnderTest.with(mix.programs(martlet, etcd), arguments: Self.arguments) { cluster in
                let start = ContinuousClock.now
                let run = try await OddRequestRun(cluster, seed: seed, peers: mix.peers)
                let isEqual = try await withServer(etcd, arguments: Self.arguments) { reference in
                    try await run.askOneByOne(Self.isSoak ? 3000 : 600, beside: reference)
                }
                guard isEqual else { return }
                for batch in 0..<(Self.isSoak ? 50 : 12) {
                    // etcd up to 3.6 does not hold nested puts against NOSPACE, so one that is raised while they are
                    // under way divides it from others: docs/internals/compatibility.md.
                    let isFull = batch % 8 == 3 && mix.peers == .v37
                    let alarm: Etcdserverpb_AlarmType? = batch % 4 == 3 ? (isFull ? .nospace : .corrupt) : nil
                    guard try await run.askAtOnce(400, alarm: alarm) else { return }
                }
                guard try await run.restart() else { return }
                #expect(run.accepted > run.sent / 3, "only \(run.accepted) of \(run.sent) requests were carried out")
                #expect(
                    run.oddities.count == Oddity.allCases.count,
                    "not met: \(Set(Oddity.allCases).subtracting(run.oddities))")
                print("\(mix.rawValue), seed \(seed): \(run.sent) requests in \(ContinuousClock.now - start)")
            }
        }
    }

    /// In one cluster, and in a new one after a difference.
    @Test func examples() async throws {
        guard let martlet = Programs.martlet(for: "odd requests"), let etcd = Programs.etcd35(for: "odd requests")
        else { return }
        var left = OddRequestExample.all[...]
        while !left.isEmpty {
            try await ClusterUnderTest.with([martlet, etcd, etcd], arguments: Self.arguments) { cluster in
                let run = try await OddRequestRun(cluster, seed: 1, peers: .v35)
                while let example = left.popFirst() { guard try await run.ask(example) else { return } }
                _ = try await run.restart()
            }
        }
    }

    // MARK: The generator itself

    /// What is not disputed says the same to a decoder that knows no etcd.
    @Test func oddFormsSayTheSame() throws {
        var generator = RequestGenerator(seed: 1)
        // Unknown fields would make the messages differ.
        var writer = OddWriter(seed: 1, allowed: Oddity.undisputed.subtracting([.unknownField]))
        var met: Set<Oddity> = []
        var rewritten = 0
        for _ in 0..<1500 {
            let request = generator.next()
            let plain = try request.bytes()
            let bytes = try writer.rewrite(plain, as: request.shape)
            if bytes != plain { rewritten += 1 }
            met.formUnion(writer.used)
            let decoded = try type(of: request.message).init(serializedBytes: bytes)
            #expect(decoded.isEqualTo(message: request.message), "\(Hex.text(bytes)) for \(request.text)")
        }
        #expect(met == writer.allowed)
        #expect(rewritten > 1000)
    }
}
