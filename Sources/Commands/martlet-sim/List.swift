import ArgumentParser
import ClusterSimulation

struct List: ParsableCommand {
    static let configuration = CommandConfiguration(abstract: "List the scenarios.")

    @Flag(help: "Explain the workloads and faults of scenario files, too.") var keys = false
    @OptionGroup var scenarios: ScenarioOptions

    func run() throws {
        let all = try scenarios.all()
        show(all.map { ($0.name, $0.about) })
        guard keys else { return }
        print("\nworkloads:")
        show(WorkloadKind.allCases.map { ($0.rawValue, $0.about) })
        print("\nfaults:")
        show(FaultKind.allCases.map { ($0.rawValue, $0.about) })
    }

    private func show(_ rows: [(name: String, about: String)]) {
        let width = rows.map(\.name.count).max() ?? 0
        for (name, about) in rows {
            print("  \(name)\(String(repeating: " ", count: width - name.count))  \(about)")
        }
    }
}
