internal import Glibc

/// Retries `call` for as long as a signal interrupts it (EINTR).
@inline(__always) func retryingInterrupts<R: SignedInteger>(_ call: () -> R) -> R {
    while true {
        let result = call()
        if result != -1 || errno != EINTR { return result }
    }
}
