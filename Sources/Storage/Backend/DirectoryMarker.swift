/// The names by which members and tools tell each other the state of a data directory.
package enum DirectoryMarker {
    /// The path, relative to the data directory, of an empty file that records that damage was found in the backend
    /// file. The marker is removed only when the backend file is replaced.
    package static let damage: String = "member/database-damaged"
    /// The name that marks the directory of an unfinished restore. It is either a subdirectory of the data directory,
    /// or a suffix of the data directory's name.
    package static let unfinishedRestore: String = ".restoring"
}
