//! The service `Auth`.

use super::kv::Header;

enums! {
    Access { Read = "READ", Write = "WRITE", ReadWrite = "READWRITE", }
}

messages! {
    Permission { perm_type: enum Access = 1, key: Bytes = 2, range_end: Bytes = 3, }
    UserOptions { no_password: bool = 1, }

    /// Stands for the requests to get or delete a user, to revoke its role, and to add a role.
    NameRequest { name: String = 1, role: String = 2, }
    /// Stands for the requests to get or delete a role, and to revoke its permission.
    RoleRequest { role: String = 1, key: Bytes = 2, range_end: Bytes = 3, }
    /// Stands for the requests to authenticate, and to change a password.
    PasswordRequest { name: String = 1, password: String = 2, hashed_password: String = 3, }
    UserAddRequest {
        name: String = 1,
        password: String = 2,
        options: Option<UserOptions> = 3,
        hashed_password: String = 4,
    }
    GrantRoleRequest { user: String = 1, role: String = 2, }
    GrantPermissionRequest { name: String = 1, perm: Option<Permission> = 2, }

    AuthStatusResponse { header: Option<Header> = 1, enabled: bool = 2, auth_revision: u64 = 3, }
    AuthenticateResponse { header: Option<Header> = 1, token: String = 2, }
    UsersResponse { header: Option<Header> = 1, users: Vec<String> = 2, }
    /// All roles, or those of a user.
    RolesResponse { header: Option<Header> = 1, roles: Vec<String> = 2, }
    PermissionsResponse { header: Option<Header> = 1, perm: Vec<Permission> = 2, }
}
