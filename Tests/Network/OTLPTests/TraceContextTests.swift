import MartletOTLP
import Testing

/// The header `traceparent`, as W3C Trace Context has it.
@Suite struct TraceContextTests {
    private static let header = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

    @Test func roundTrip() throws {
        let trace = try #require(TraceContext(Self.header))
        #expect(trace.traceID.count == 16 && trace.traceID.prefix(3) == [0x4b, 0xf9, 0x2f])
        #expect(trace.spanID == [0, 0xf0, 0x67, 0xaa, 0x0b, 0xa9, 0x02, 0xb7] && trace.isSampled)
        #expect(trace.header == Self.header)
        #expect(TraceContext(String(Self.header.dropLast()) + "0")?.isSampled == false)
        // Later versions may have more parts.
        #expect(TraceContext("01" + Self.header.dropFirst(2) + "-more") == trace)
    }

    @Test(arguments: [
        "", "00", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7",
        "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
        "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
        "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
        "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01",
        "00-4bf92f3577b34da6a3ce929d0e0e473-00f067aa0ba902b7-01",
        "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-x1",
        "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more",
    ]) func malformed(_ header: String) {
        #expect(TraceContext(header) == nil)
    }
}
