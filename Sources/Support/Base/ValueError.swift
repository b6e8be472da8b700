/// An error in the value of a flag, variable or key.
package struct ValueError: Error, Equatable, CustomStringConvertible {
    package var description: String
    package init(_ description: String) { self.description = description }
}
