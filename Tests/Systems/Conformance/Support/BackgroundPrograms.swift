import Foundation
import Synchronization
import TestSupport

/// Programs that run until this is released, each with a log under its name.
final class BackgroundPrograms: Sendable {
    private let directory: String
    private let children: Mutex<[ChildProcess]> = Mutex([])

    init(in directory: String) { self.directory = directory }

    deinit { children.withLock { for child in $0 { child.signal(.kill) } } }

    func start(_ name: String, _ command: [String]) throws {
        let path: String = "\(directory)/\(name).log"
        let child: ChildProcess = try ChildProcess(
            command[0], Array(command.dropFirst()), outputPath: path, errorPath: path)
        children.withLock { $0.append(child) }
    }

    func log(of name: String) -> String {
        (try? String(contentsOfFile: "\(directory)/\(name).log", encoding: .utf8)) ?? ""
    }
}
