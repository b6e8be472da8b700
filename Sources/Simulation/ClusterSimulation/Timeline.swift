internal import Platform

/// Draws a run as an SVG picture: a row for each member with its role and commit index, and the faults below.
package enum Timeline {
    private static let left = 60.0
    private static let width = 1_400.0
    private static let rowHeight = 56.0
    private static let faultHeight = 13.0

    private struct Span {
        var start: Double
        var end: Double
        var text: String
        var style: String
    }

    /// - Returns: an SVG document that needs no other file.
    package static func svg(_ outcome: SimulationRun.Outcome) -> String {
        let origin = outcome.events.first?.time ?? Instant(nanoseconds: 0)
        // The axis labels use the same times as the trace.
        let firstSecond = Double(origin.nanoseconds) / 1e9
        let end = max(outcome.virtualTime.inSeconds, 0.001)
        func time(_ instant: Instant) -> Double { (instant - origin).inSeconds }
        func x(_ time: Double) -> Double { left + width * min(max(time, 0), end) / end }

        var rows = [[Span]](repeating: [], count: outcome.members)
        var running = [Span?](repeating: nil, count: outcome.members)
        var commits = [[(time: Double, index: UInt64)]](repeating: [], count: outcome.members)
        var faults: [(number: Int, span: Span)] = []
        func change(_ member: Int, _ at: Double, _ text: String?, _ style: String) {
            if var span = running[member] {
                span.end = at
                rows[member].append(span)
            }
            running[member] = text.map { Span(start: at, end: end, text: $0, style: style) }
        }
        for (instant, event) in outcome.events {
            let at = time(instant)
            switch event {
            case .started(let i): change(i, at, "", "follower")
            case .ended(let i): change(i, at, nil, "")
            case .leads(let i, let term): change(i, at, "leads term \(term)", "leader")
            case .follows(let i, _): change(i, at, "", "follower")
            case .committed(let i, let index): commits[i].append((at, index))
            case .fault(let kind, let members, let number):
                let names = members.map { "m\($0)" }.joined(separator: " ")
                faults.append((number, Span(start: at, end: end, text: "\(kind) \(names)", style: "fault")))
            case .faultEnded(let number):
                if let place = faults.lastIndex(where: { $0.number == number }) { faults[place].span.end = at }
            }
        }
        for i in 0..<outcome.members { change(i, end, nil, "") }

        let top = 34.0
        let faultsTop = top + Double(outcome.members) * rowHeight + 14
        let lanes = arrange(faults.map(\.span))
        let height = faultsTop + Double(lanes.map { $0.lane + 1 }.max() ?? 0) * faultHeight + 30
        var out = header(width: left + width + 40, height: height)
        for step in 0...10 {
            let at = end * Double(step) / 10
            out += line(x(at), top - 6, x(at), height - 20, "grid")
            out += text(x(at) - 10, top - 10, "\(rounded(at + firstSecond)) s", "small")
        }
        let greatest = Double(max(1, commits.flatMap { $0 }.map(\.index).max() ?? 1))
        for (i, spans) in rows.enumerated() {
            let y = top + Double(i) * rowHeight
            out += text(8, y + 26, "m\(i)", "name")
            out += box(left, y, width, rowHeight - 10, "down", "m\(i) is down")
            for span in spans {
                out += box(x(span.start), y, x(span.end) - x(span.start), rowHeight - 10, span.style, span.text)
                if x(span.end) - x(span.start) > 70 { out += text(x(span.start) + 4, y + 12, span.text, "small") }
            }
            let points = commits[i].map { commit in
                "\(rounded(x(commit.time))),\(rounded(y + (rowHeight - 12) * (1 - Double(commit.index) / greatest)))"
            }
            out += "<polyline class=\"commit\" points=\"\(points.joined(separator: " "))\"/>\n"
        }
        for (span, lane) in lanes {
            let y = faultsTop + Double(lane) * faultHeight
            out += box(x(span.start), y, max(2, x(span.end) - x(span.start)), faultHeight - 2, "fault", span.text)
            out += text(x(span.start) + 3, y + 9, span.text, "tiny")
        }
        return out + "</svg>\n"
    }

    /// Puts overlapping spans into different lanes, leaving space for their labels.
    private static func arrange(_ spans: [Span]) -> [(span: Span, lane: Int)] {
        var ends: [Double] = []
        return spans.map { span in
            let end = max(span.end, span.start + 1.5)
            if let lane = ends.firstIndex(where: { $0 <= span.start }) {
                ends[lane] = end
                return (span, lane)
            }
            ends.append(end)
            return (span, ends.count - 1)
        }
    }

    // MARK: SVG

    private static func header(width: Double, height: Double) -> String {
        """
        <svg xmlns="http://www.w3.org/2000/svg" width="\(rounded(width))" height="\(rounded(height))">
        <style>
        text { font: 12px sans-serif } .small { font-size: 11px } .tiny { font-size: 9px } .name { font-weight: bold }
        .grid { stroke: #ddd } .down { fill: #eee } .follower { fill: #cfe3f5 } .leader { fill: #7fc38a }
        .fault { fill: #f0a070; fill-opacity: 0.7 } .commit { fill: none; stroke: #333; stroke-width: 1.2 }
        </style>
        <rect width="100%" height="100%" fill="white"/>

        """
    }

    private static func rounded(_ value: Double) -> String {
        let tenths = Int((value * 10).rounded())
        return "\(tenths / 10).\(abs(tenths % 10))"
    }

    private static func box(
        _ x: Double, _ y: Double, _ width: Double, _ height: Double, _ style: String, _ title: String
    ) -> String {
        "<rect class=\"\(style)\" x=\"\(rounded(x))\" y=\"\(rounded(y))\" width=\"\(rounded(max(0, width)))\" "
            + "height=\"\(rounded(height))\"><title>\(title)</title></rect>\n"
    }

    private static func line(_ x1: Double, _ y1: Double, _ x2: Double, _ y2: Double, _ style: String) -> String {
        "<line class=\"\(style)\" x1=\"\(rounded(x1))\" y1=\"\(rounded(y1))\" x2=\"\(rounded(x2))\" "
            + "y2=\"\(rounded(y2))\"/>\n"
    }

    private static func text(_ x: Double, _ y: Double, _ text: String, _ style: String) -> String {
        "<text class=\"\(style)\" x=\"\(rounded(x))\" y=\"\(rounded(y))\">\(text)</text>\n"
    }
}
