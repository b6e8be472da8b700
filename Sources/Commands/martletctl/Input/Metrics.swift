internal import MartletAdministration
internal import MartletClient
internal import MartletCommandSupport

/// Returns the resident memory of the first endpoint, from its `/metrics`. Prints a note and returns nil if the page
/// cannot be fetched.
func residentBytes(_ settings: EtcdClient.Configuration) async -> Double? {
    do {
        let page: [UInt8] = try await MemberHTTP(settings.endpoints.first ?? "", settings).get("/metrics").body
        return MetricSamples(String(decoding: page, as: UTF8.self))["process_resident_memory_bytes"]
    } catch {
        Terminal.note("fetch error: \(error)")
        return nil
    }
}
