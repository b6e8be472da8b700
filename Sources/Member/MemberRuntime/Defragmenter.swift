internal import MartletBackend
internal import MartletMemberCore
internal import Platform

/// Runs a defragmentation on the backend thread. It copies the backend file in steps, applies the commits made in
/// between to the copy, and then replaces the file with the copy.
struct Defragmenter {
    private let disk: any Disk
    private let stepBytes: Int
    private var copy: DefragmentedCopy?
    /// The error for which the defragmentation was abandoned between two calls of `step`. The next call reports it.
    private var failure: BackendError?
    /// Former backend files that a defragmented copy has replaced. They stay open while they have readers, such as a
    /// backup.
    private var replaced: [BackendFile] = []

    init(_ configuration: MemberConfiguration, on disk: any Disk) {
        self.disk = disk
        stepBytes = configuration.defragmentationStepBytes
    }

    /// Copies the next part of the file, and replaces the file once the copy is complete.
    /// - Throws: only if it is unknown which of the two files a restart would find.
    mutating func step(_ slot: BackendSlot) throws -> DefragmentationProgress {
        if let failure = failure.take() { return .failed(failure) }
        let file: BackendFile
        do {
            let copy: DefragmentedCopy = if let copy { copy } else { try DefragmentedCopy(of: slot.file, on: disk) }
            self.copy = copy
            guard try copy.step(bytes: stepBytes) else { return .unfinished }
            file = try copy.replaceSource()
        } catch let error as BackendError {
            startOver()
            return .failed(error)
        }
        copy = nil
        replaced.append(slot.replace(with: file))
        return .finished(try file.read())
    }

    mutating func committed(_ batch: CommitBatch) {
        do throws(BackendError) { try copy?.follow(batch) } catch { giveUp(error) }
    }

    /// Abandons the defragmentation and removes its partial copy of the backend file. The next `step` reports `error`.
    /// - Returns: false if no copy was in progress.
    @discardableResult
    mutating func giveUp(_ error: BackendError) -> Bool {
        guard copy != nil else { return false }
        startOver()
        failure = error
        return true
    }

    mutating func startOver() {
        copy.take()?.discard()
        failure = nil
    }

    /// Closes the former backend files that have no readers left. It is done on this thread because closing frees their
    /// disk blocks, which would stall other threads for too long.
    /// - Returns: whether any replaced files are still open.
    mutating func closeReplacedFiles() -> Bool {
        replaced.removeAll { $0.readers.isEmpty }
        return !replaced.isEmpty
    }
}
