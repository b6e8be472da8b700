public import MartletBackend
internal import MartletEtcdProto

extension StoredVersion {
    /// Hashes this version of the backend's file, and returns the result as an encoded `HashResponse`.
    public func hashResponse(_ header: ResponseHeader) throws(BackendError) -> [UInt8] {
        let hash = try hash()
        var out: [UInt8] = []
        header.append(to: &out)
        if hash != 0 { Wire.appendVarintField(2, UInt64(hash), to: &out) }
        return out
    }
}
