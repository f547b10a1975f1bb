//! Whether a client may do something, in the terms of Kafka's access control lists (ACLs).

/// Kafka's AclOperation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclOperation {
    Read,
    Write,
    Alter,
    Describe,
    /// What brokers ask of each other.
    ClusterAction,
}

/// Kafka's ResourceType, with the name of the resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclResource<'a> {
    Cluster,
    Topic(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
}

/// Whether `principal`, such as `User:ANONYMOUS`, may do `operation` on `resource`. A handler asks this where Kafka
/// asks its authorizer. Pollux has no ACLs yet, so everything is allowed, as in Kafka without an authorizer.
pub fn authorize(_principal: &str, _operation: AclOperation, _resource: AclResource<'_>) -> bool {
    true
}
