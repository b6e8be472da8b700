// The static runtime, with which `make sim` links this module, has no Swift Testing.
#if canImport(Testing)
    package import Testing

    extension Trait where Self == ConditionTrait {
        /// Skips a suite that cannot share its process with all other suites, as it would under a plain `swift test`.
        ///
        /// A suite needs this if it waits for sockets, threads, timers or child processes, or if it counts or changes
        /// what belongs to the whole process. `make test` and editors select suites by `--filter`, and so do run it.
        package static var needsOwnProcess: Self {
            .enabled(if: CommandLine.arguments.contains("--filter"), "needs a process of its own; make test runs it")
        }
    }
#endif
