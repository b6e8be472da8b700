// How fast the store alone is, on the disk below the working directory or the one that is named:
// `StoreBenchmark [puts | copy | reclaim | compaction | memory | index] [directory] [options]`. Release builds only.
// Prints one line for each figure.

let arguments = Array(CommandLine.arguments.dropFirst())
let scratch = try Scratch(below: arguments.count > 1 ? arguments[1] : ".")
defer { scratch.remove() }

switch arguments.first {
case "puts": try measurePuts(scratch)
case "copy": try measureCopy(scratch)
case "reclaim": try measureReclaim(scratch, seconds: arguments.count > 2 ? Int(arguments[2]) ?? 60 : 60)
case "compaction": try measureCompaction(scratch)
case "memory": try measureMemory(path: arguments.count > 1 ? arguments[1] : nil, scratch)
case "index": measureIndex()
case "fill": try fill(path: arguments[1])
default: print("usage: StoreBenchmark puts|copy|reclaim|compaction|memory|index|fill [directory]")
}
