import Foundation

/// Draws the seed of a random test, and prints it. `MARTLET_SEED=N` repeats a run.
///
/// The line is written at once, because a test that traps or hangs prints no more. `Tests/Runner/run` repeats it at
/// its end. A drawn seed fits into 32 bits, and is larger than the small ones that tests use in every run.
package func newSeed(for test: String) -> UInt64 {
    let named: UInt64? = ProcessInfo.processInfo.environment["MARTLET_SEED"].flatMap { UInt64($0) }
    let seed: UInt64 = named ?? .random(in: 1_000_000..<1 << 32)
    FileHandle.standardError.write(Data("new seeds: \(test), MARTLET_SEED=\(seed)\n".utf8))
    return seed
}
