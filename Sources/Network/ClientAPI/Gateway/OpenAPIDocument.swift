internal import Base
internal import MartletProtoJSON

/// Describes the gateway for client generators and other tools, based on its routes and the definitions of its
/// messages: <https://spec.openapis.org/oas/v3.0.3>.
enum OpenAPIDocument {
    /// Returns the OpenAPI document as JSON. `version` is the version of etcd's API that it describes.
    static func text(version: String) -> String {
        #"{"openapi":"3.0.3","info":{"title":"etcd API","version":"\#(version)"},"# + content.dropFirst()
    }

    private static let content = JSON.object([
        .init("security", .array([.object([]), .object([.init("token", .array([]))])])),
        .init("paths", .object(GatewayRoute.all.map { .init($0.path, .object([.init("post", operation($0))])) })),
        .init("components", .object([.init("schemas", schemas), .init("securitySchemes", securitySchemes)])),
    ]).text

    private static var catalog: MessageCatalog { GatewayRoute.catalog }

    private static let securitySchemes = JSON.object([
        .init(
            "token",
            .object([
                .init("type", .string("apiKey")),
                .init("in", .string("header")),
                .init("name", .string("Authorization")),
                .init("description", .string("The token that /v3/auth/authenticate returns.")),
            ]))
    ])

    // MARK: Operations

    /// Example requests that work as they are.
    private static let examples: [String: JSON] = [
        "/v3/kv/range": .object([.init("key", .string("Zm9v"))]),
        "/v3/kv/put": .object([.init("key", .string("Zm9v")), .init("value", .string("YmFy"))]),
    ]

    private static func operation(_ route: GatewayRoute) -> JSON {
        let service = route.rpc.dropFirst().split(separator: "/")[0].split(separator: ".").last.map(String.init) ?? ""
        let request = reference(route.messages.request)
        let response = reference(route.messages.response)
        var body = [JSON.Member("schema", request)]
        if let example = examples[route.path] { body.append(.init("example", example)) }
        var content = [JSON.Member("application/json", .object([.init("schema", response)]))]
        if route.messages.isServerStream {
            let result = JSON.object([
                .init("type", .string("object")), .init("properties", .object([.init("result", response)])),
            ])
            content = [
                .init("application/json", .object([.init("schema", result)])),
                .init("text/event-stream", .object([.init("schema", .object([.init("type", .string("string"))]))])),
            ]
        }
        let error = JSON.object([.init("schema", route.messages.isServerStream ? errorResult : errorBody)])
        return .object([
            .init("operationId", .string(operationID(route))),
            .init("tags", .array([.string(service)])),
            .init("summary", .string(summary(route))),
            .init("requestBody", .object([.init("content", .object([.init("application/json", .object(body))]))])),
            .init(
                "responses",
                .object([
                    .init("200", describe("The RPC's response.", content)),
                    .init("default", describe("The RPC's error.", [.init("application/json", error)])),
                ])),
        ])
    }

    /// Returns a unique operation ID for a route. The ID is made from the path, because some RPCs have two paths.
    private static func operationID(_ route: GatewayRoute) -> String {
        route.path.dropFirst("/v3/".count).map { $0.isLetter ? String($0) : "_" }.joined()
    }

    private static func summary(_ route: GatewayRoute) -> String {
        let rpc = String(route.rpc.dropFirst())
        if route.messages.isClientStream { return "\(rpc): requests one behind the other, one result on each line" }
        return route.messages.isServerStream ? "\(rpc): one result on each line" : rpc
    }

    private static func describe(_ description: String, _ content: [JSON.Member]) -> JSON {
        .object([.init("description", .string(description)), .init("content", .object(content))])
    }

    /// The schema of the error that ``GRPCStatus/jsonBody`` writes.
    private static let errorBody = object([
        ("error", simple("string")), ("code", simple("integer", format: "int32")), ("message", simple("string")),
    ])

    /// The schema of the error that ``GRPCStatus/jsonResult`` writes.
    private static let errorResult = object([
        (
            "error",
            object([
                ("code", simple("integer", format: "int32")), ("message", simple("string")),
                ("grpc_code", simple("integer", format: "int32")), ("http_code", simple("integer", format: "int32")),
                ("http_status", simple("string")),
            ])
        )
    ])

    /// Returns the schema of an object in which all the given properties are required.
    private static func object(_ properties: [(name: String, schema: JSON)]) -> JSON {
        .object([
            .init("type", .string("object")),
            .init("required", .array(properties.map { .string($0.name) })),
            .init("properties", .object(properties.map { .init($0.name, $0.schema) })),
        ])
    }

    // MARK: Schemas

    private static func reference(_ type: MessageCatalog.MessageType) -> JSON { reference(catalog.name(of: type)) }

    private static func reference(_ name: String) -> JSON {
        .object([.init("$ref", .string("#/components/schemas/\(name)"))])
    }

    /// The schemas of all messages and enums that the routes use, by name.
    private static let schemas: JSON = {
        var schemas: [String: JSON] = [:]
        var waiting = GatewayRoute.all.flatMap { [$0.messages.request, $0.messages.response] }
        while let type = waiting.popLast() {
            let name = catalog.name(of: type)
            guard schemas[name] == nil else { continue }
            var properties: [JSON.Member] = []
            for field in catalog.fields(of: type) {
                if case .message(let inner) = field.kind { waiting.append(inner) }
                if case .enumeration(let list) = field.kind {
                    schemas[catalog.name(of: list)] = .object([
                        .init("type", .string("string")),
                        .init("enum", .array(catalog.values(of: list).map { .string($0) })),
                    ])
                }
                properties.append(.init(catalog.name(of: field), schema(field)))
            }
            schemas[name] = .object([.init("type", .string("object")), .init("properties", .object(properties))])
        }
        return .object(schemas.sorted { $0.key < $1.key }.map { .init($0.key, $0.value) })
    }()

    private static func schema(_ field: MessageCatalog.Field) -> JSON {
        let schema =
            switch field.kind {
            case .bool: simple("boolean")
            case .int32: simple("integer", format: "int32")
            case .uint32: simple("integer", format: "int64")
            case .int64: simple("string", format: "int64", pattern: "^(0|-?[1-9][0-9]{0,18})$")
            case .uint64: simple("string", format: "uint64", pattern: "^(0|[1-9][0-9]{0,19})$")
            case .string: simple("string")
            case .bytes: simple("string", format: "byte")
            case .enumeration(let type): reference(catalog.name(of: type))
            case .message(let type): reference(type)
            }
        guard field.isRepeated else { return schema }
        return .object([.init("type", .string("array")), .init("items", schema)])
    }

    private static func simple(_ type: String, format: String? = nil, pattern: String? = nil) -> JSON {
        var members = [JSON.Member("type", .string(type))]
        if let format { members.append(.init("format", .string(format))) }
        if let pattern { members.append(.init("pattern", .string(pattern))) }
        return .object(members)
    }
}
