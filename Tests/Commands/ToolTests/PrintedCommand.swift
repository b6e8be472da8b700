import Foundation
import TestSupport

/// A command in a block of the manual, which follows `$ `, with the lines of output that the page shows for it.
struct PrintedCommand {
    var section: String
    var line: String
    var output: [String] = []

    /// Returns the commands of a page, in order.
    /// - Parameter page: a path below `docs`.
    static func all(on page: String) throws -> [PrintedCommand] {
        let text = try String(contentsOfFile: PackageFiles.root + "/docs/" + page, encoding: .utf8)
        var commands: [PrintedCommand] = []
        var section = ""
        var isInBlock = false
        for line in text.split(separator: "\n").map(String.init) {
            if line.hasPrefix("```") {
                isInBlock.toggle()
            } else if isInBlock, line.hasPrefix("$ ") {
                commands.append(PrintedCommand(section: section, line: String(line.dropFirst(2))))
            } else if isInBlock {
                commands[commands.count - 1].output.append(line)
            } else if line.hasPrefix("## ") {
                section = String(line.dropFirst(3))
            }
        }
        return commands
    }
}

/// Returns whether `output` has a line that the manual shows. IDs, addresses, sizes, numbers and alignment differ from
/// run to run; `…` stands for anything.
func shows(_ line: String, in output: String) -> Bool {
    func masked(_ text: some StringProtocol) -> String {
        String(text).replacing(/\b[0-9a-f]{12,16}\b/, with: "0").replacing(/[0-9][0-9.]*( [kM]?B)?/, with: "0")
            .split(separator: " ").joined(separator: " ")
    }
    let pattern = masked(line).components(separatedBy: "…").map(NSRegularExpression.escapedPattern)
    return output.split(separator: "\n").contains {
        masked($0).range(of: "^\(pattern.joined(separator: ".*"))$", options: .regularExpression) != nil
    }
}
