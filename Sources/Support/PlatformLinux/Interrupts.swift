internal import Glibc

/// Repeats `call` until no signal interrupts it.
@inline(__always) func retryingInterrupts<R: SignedInteger>(_ call: () -> R) -> R {
    while true {
        let result = call()
        if result != -1 || errno != EINTR { return result }
    }
}
