/// The errors for changes to users and roles, and for requests without permission.
extension EtcdError {
    public static let userEmpty = EtcdError(.invalidArgument, "etcdserver: user name is empty")
    public static let userExists = EtcdError(.failedPrecondition, "etcdserver: user name already exists")
    public static let userNotFound = EtcdError(.failedPrecondition, "etcdserver: user name not found")
    public static let roleEmpty = EtcdError(.invalidArgument, "etcdserver: role name is empty")
    public static let roleExists = EtcdError(.failedPrecondition, "etcdserver: role name already exists")
    public static let roleNotFound = EtcdError(.failedPrecondition, "etcdserver: role name not found")
    public static let roleNotGranted = EtcdError(
        .failedPrecondition, "etcdserver: role is not granted to the user")
    public static let permissionNotGranted = EtcdError(
        .failedPrecondition, "etcdserver: permission is not granted to the role")
    public static let permissionNotGiven = EtcdError(.invalidArgument, "etcdserver: permission not given")
    public static let permissionDenied = EtcdError(.permissionDenied, "etcdserver: permission denied")
    public static let rootUserMissing = EtcdError(.failedPrecondition, "etcdserver: root user does not exist")
    public static let rootRoleMissing = EtcdError(
        .failedPrecondition, "etcdserver: root user does not have root role")
    public static let invalidAuthManagement = EtcdError(.invalidArgument, "etcdserver: invalid auth management")
    public static let oldAuthRevision = EtcdError(
        .invalidArgument, "etcdserver: revision of auth store is old")
    /// The error that ends a stream after its user's access has changed. With this code, Go's client logs in again and
    /// resumes its watches.
    package static let accessChanged: EtcdError = EtcdError(
        .unavailable, "etcdserver: the user's access has changed; log in again")
    package static let permissionNotNarrowed: EtcdError = EtcdError(
        .failedPrecondition,
        "etcdserver: the role would keep its wider permission for these keys; run role revoke-permission first")
    package static let userTakesNoPassword: EtcdError = EtcdError(
        .failedPrecondition,
        "etcdserver: the user was added with --no-password and cannot get a password; "
            + "add another user with its roles, or delete it and add it again")
    /// The error for a new password while the cluster version is 3.4, and the version of a member is unknown.
    package static let memberMayNeedClearPassword: EtcdError = EtcdError(
        .unavailable,
        "etcdserver: a member that has not responded may run etcd 3.4, which needs passwords in clear text; "
            + "start or remove that member first")
    public static let invalidAuthToken = EtcdError(.unauthenticated, "etcdserver: invalid auth token")
    public static let authNotEnabled = EtcdError(
        .failedPrecondition, "etcdserver: authentication is not enabled")
    public static let authFailed = EtcdError(
        .invalidArgument, "etcdserver: authentication failed, invalid user ID or password")
    /// The error for a password login by a user who may only use a certificate, and for a password hash that is not
    /// Base64.
    public static let noPasswordUser = EtcdError(
        .unknown, "auth: authentication failed, password was given for no password user")
}
