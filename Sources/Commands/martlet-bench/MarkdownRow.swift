internal import Foundation

/// Writes a row of a Markdown table at once, since a whole run takes minutes.
func printRow(_ cells: [String]) {
    FileHandle.standardOutput.write(Data("| \(cells.joined(separator: " | ")) |\n".utf8))
}
