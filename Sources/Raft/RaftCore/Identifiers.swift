// The identifiers in the public API, exported so that clients need not import their module.
@_exported public import struct Base.LogIndex
@_exported public import struct Base.MemberID
@_exported public import struct Base.Term
