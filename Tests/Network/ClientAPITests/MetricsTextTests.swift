import MartletPrometheus
import Testing

@Suite struct MetricsTextTests {
    @Test func keepsFormattedValuesAndSortsOnlyOnePage() {
        var text = MetricsText()
        text.sample("b", .counter, "Second.", formatted: "1000000")
        text.gauge("a", "First.", 1_000_000)
        let a = "# HELP a First.\n# TYPE a gauge\na 1e+06\n"
        let b = "# HELP b Second.\n# TYPE b counter\nb 1000000\n"
        #expect(text.page == a + b)
        #expect(text.unsortedPage == b + a)
    }
}
