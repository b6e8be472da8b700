/// Why a task was not begun, or could not be finished; with what to do.
package struct AdministrationError: Error, Equatable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
