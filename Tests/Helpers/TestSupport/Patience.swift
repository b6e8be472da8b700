/// How long a test waits for a condition before it fails. Only a failing test waits that long, so the limit is far
/// above what a busy machine needs.
package let patience: Duration = .seconds(180)
