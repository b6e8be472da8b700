package import MartletEtcdProto
package import MartletMemberCore
package import NIOCore

/// The interface through which the health and metrics endpoints query the member from one event loop. The futures
/// complete on that loop, within the request timeout.
package protocol MemberProbe: AnyObject {
    var eventLoop: any EventLoop { get }
    /// Makes an empty read. The future holds the error that a client's read would have got, or nil on success.
    func probe(linearizable: Bool) -> EventLoopFuture<EtcdError?>
    /// Returns the member's statistics, or nil if the member does not respond.
    func statistics() -> EventLoopFuture<MemberStatistics?>
    /// Returns the sum of the call counters of all event loops.
    func callCounters() -> EventLoopFuture<CallCounters>
}
