package import Logging
internal import Synchronization

/// A log handler that records messages at level info and above, each followed by its metadata.
package final class RecordedLog: LogHandler {
    private let kept = Mutex<[String]>([])

    package init() {}

    package var metadata: Logger.Metadata {
        get { [:] }
        set {}
    }
    package var logLevel: Logger.Level {
        get { .info }
        set {}
    }
    package subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { nil }
        set {}
    }

    package func log(event: LogEvent) {
        let fields = (event.metadata ?? [:]).sorted { $0.key < $1.key }.map { " \($0.key)=\($0.value)" }.joined()
        kept.withLock { $0.append("\(event.message)\(fields)") }
    }

    package func lines(with text: String) -> [String] { kept.withLock { $0.filter { $0.contains(text) } } }
}
