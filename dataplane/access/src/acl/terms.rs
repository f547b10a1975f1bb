//! The operations and resources that ACLs name, with Kafka's numbers.

/// What a request can ask for. An ACL can also name all operations at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclOperation {
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    /// What brokers ask of each other.
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
    CreateTokens = 13,
    DescribeTokens = 14,
    TwoPhaseCommit = 15,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclResourceType {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
    DelegationToken = 6,
    User = 7,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclResource<'a> {
    Cluster,
    Topic(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
    /// By its id.
    DelegationToken(&'a str),
    /// The owner of tokens, such as `User:alice`.
    User(&'a str),
}

impl AclResourceType {
    /// The operations that `authorized_operations` can have (KIP-430).
    pub(crate) fn operations(self) -> &'static [AclOperation] {
        use AclOperation::*;
        match self {
            Self::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite],
            Self::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            Self::DelegationToken => &[Describe],
            Self::User => &[CreateTokens, DescribeTokens],
        }
    }
}

impl<'a> AclResource<'a> {
    pub fn resource_type(self) -> AclResourceType {
        match self {
            Self::Cluster => AclResourceType::Cluster,
            Self::Topic(_) => AclResourceType::Topic,
            Self::Group(_) => AclResourceType::Group,
            Self::TransactionalId(_) => AclResourceType::TransactionalId,
            Self::DelegationToken(_) => AclResourceType::DelegationToken,
            Self::User(_) => AclResourceType::User,
        }
    }

    pub fn name(self) -> &'a str {
        match self {
            Self::Cluster => "kafka-cluster",
            Self::Topic(name)
            | Self::Group(name)
            | Self::TransactionalId(name)
            | Self::DelegationToken(name)
            | Self::User(name) => name,
        }
    }
}
