//! The part of the view that decides who gets in and what they may do. The data plane never saves it, because a crash
//! could bring back a revoked right.

use base::{Secret, Uuid};
use serde::{Deserialize, Serialize};

/// `None` removes the entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SecurityChange {
    Acl {
        id: Uuid,
        acl: Option<ViewAcl>,
    },
    /// `mechanism` is Kafka's number: 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512.
    ScramUser {
        name: String,
        mechanism: i8,
        credential: Option<ScramCredential>,
    },
    Token {
        id: String,
        token: Option<ViewToken>,
    },
    /// All quotas of an entity, by their Kafka names. Empty if none is left. The entity has types and names, sorted by
    /// type. A name of `None` means the default of the type.
    Quotas {
        entity: Vec<(String, Option<String>)>,
        values: Vec<(String, f64)>,
    },
}

/// An ACL, with Kafka's numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewAcl {
    pub resource_type: i8,
    pub resource_name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission_type: i8,
}

/// What a server knows of a password (RFC 5802, section 3).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    pub stored_key: Secret<Vec<u8>>,
    pub server_key: Secret<Vec<u8>>,
    pub iterations: i32,
}

/// A delegation token. Its password follows from its id and from `delegation.token.secret.key`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewToken {
    /// A principal, such as `User:alice`.
    pub owner: String,
    /// In milliseconds since 1970.
    pub expires_at: i64,
}
