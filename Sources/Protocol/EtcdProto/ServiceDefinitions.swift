internal import Base
public import SwiftProtobuf

/// The protobuf definitions of the services that clients may call, and of their messages.
@available(macOS 26, iOS 26, tvOS 26, watchOS 26, visionOS 26, *)
public enum ServiceDefinitions {
    /// The descriptors of all definition files, decoded on first use. Each file comes after the files that it imports.
    public static let files: [Google_Protobuf_FileDescriptorProto] = {
        let text = serviceDescriptors.utf8.filter { $0 != UInt8(ascii: "\n") && $0 != UInt8(ascii: " ") }
        var bytes: [UInt8] = []
        guard Base64.decode(text.span, to: &bytes),
            let set = try? Google_Protobuf_FileDescriptorSet(serializedBytes: bytes)
        else { preconditionFailure("the generated descriptors are damaged") }
        return set.file
    }()
}
