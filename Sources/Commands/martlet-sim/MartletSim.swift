import ArgumentParser

@main struct MartletSim: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet-sim",
        abstract: "Simulates whole clusters in virtual time, from one seed.",
        discussion: """
            A run puts real members on simulated disks, networks and clocks, lets clients work while faults happen, and
            judges what the clients were told. Everything that happens follows from the scenario and the seed:

              martlet-sim run --seed 7 --scenario partitions
              martlet-sim soak --seconds 600

            A failure prints the command that repeats it. `--shrink` finds a shorter run that fails in the same way, and
            `--timeline run.svg` draws it.
            """,
        subcommands: [Run.self, Soak.self, Bugs.self, Check.self, List.self],
        defaultSubcommand: nil)
}
