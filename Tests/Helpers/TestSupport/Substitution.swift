extension String {
    /// Replaces each key by its value in one pass, the longest key first, so that no value is taken for a key: a free
    /// port such as 23790 begins like the 2379 of an example.
    package func substituting(_ values: [String: String]) -> String {
        precondition(values[""] == nil, "an empty key")
        let pairs = values.sorted { $0.key.count > $1.key.count }
        var result = ""
        var rest = self[...]
        while !rest.isEmpty {
            if let (key, value) = pairs.first(where: { rest.hasPrefix($0.key) }) {
                result += value
                rest.removeFirst(key.count)
            } else {
                result.append(rest.removeFirst())
            }
        }
        return result
    }
}
