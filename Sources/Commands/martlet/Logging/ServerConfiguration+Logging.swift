package import Base
package import MartletServerCore

extension ServerConfiguration {
    package func validateLogging() throws(ValueError) {
        guard ["json", "console"].contains(logFormat) else {
            throw ValueError("unknown log format: \(logFormat), supported values json, console")
        }
        if logOutputs.isEmpty { throw ValueError("couldn't open sink \"\": open : no such file or directory") }
        if logOutputs.count > 1 && logOutputs.contains("default") {
            throw ValueError("multi logoutput for \"default\" is not supported yet")
        }
        let streams = ["default", "stderr", "stdout"]
        if logOutputs.count > 1, logOutputs.contains("systemd/journal") {
            throw ValueError("--log-outputs: systemd/journal must be the only value")
        }
        if !auditLogPath.isEmpty, logOutputs.contains(auditLogPath) {
            throw ValueError("--audit-log-path must be a file of its own, not one of --log-outputs")
        }
        guard enableLogRotation else { return }
        let files = logOutputs.filter { !streams.contains($0) }
        let hasNoFile = files == ["systemd/journal"] || (files.isEmpty && logOutputs.count == 1)
        if files.count > 1 || (hasNoFile && auditLogPath.isEmpty) {
            throw ValueError("--log-outputs requires a single file path when --log-rotate-config-json is defined")
        }
        _ = try LogRotation(logRotation)
    }
}
