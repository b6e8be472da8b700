// The public API uses these types. They are re-exported so that clients need not import `Base`.
@_exported public import struct Base.LogIndex
@_exported public import struct Base.MemberID
@_exported public import struct Base.Term
