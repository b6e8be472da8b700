package import MartletEtcdProto
package import MartletMemberCore
package import NIOCore

/// The HTTP endpoints' requests to the member, from one event loop. The futures complete on that loop, within the
/// request timeout.
package protocol MemberProbe: AnyObject {
    var eventLoop: any EventLoop { get }
    /// Makes an empty read; the error that a client's read would have got, or nil.
    func probe(linearizable: Bool) -> EventLoopFuture<EtcdError?>
    /// Nil when the member does not respond.
    func statistics() -> EventLoopFuture<MemberStatistics?>
    /// The calls of all event loops together.
    func callCounters() -> EventLoopFuture<CallCounters>
}
