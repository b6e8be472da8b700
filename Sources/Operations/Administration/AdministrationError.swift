/// The error for an administrative task that was refused or could not be finished. Its message tells the operator what
/// to do.
package struct AdministrationError: Error, Equatable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
