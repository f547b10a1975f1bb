//! ACLs as users name them: by principals, resources and roles.

use super::acls::{Acl, AclAction, Pattern, Permission, ResourceType};
use base::SortedSet;
use std::net::IpAddr;

const WILDCARD: &str = "*";
const EVERY_USER: &str = "User:*";
/// Every cluster has this name in ACLs.
pub const CLUSTER_ACL_NAME: &str = "kafka-cluster";

/// In a search, an empty list matches everything.
#[derive(Clone, Debug, Default)]
pub struct AclSelection {
    /// As `parse_principal` returns them.
    pub principals: Vec<String>,
    pub resources: Vec<(ResourceType, String)>,
    /// The names of the resources are prefixes.
    pub prefixed: bool,
    /// Adds the operations that a producer needs.
    pub producer: bool,
    /// Adds the operations that a consumer needs.
    pub consumer: bool,
    pub operations: Vec<AclAction>,
    pub deny: bool,
    pub hosts: Vec<String>,
}

/// Why new ACLs could never have an effect. Where the remedy depends on the user interface, the caller adds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AclMistake {
    #[error("name who, what and where")]
    Incomplete,
    #[error("the name of a resource is empty; write '*' for all")]
    EmptyName,
    #[error("brokers compare the type of a principal exactly; write User:NAME, or only the name")]
    PrincipalType,
    #[error("a principal is no pattern; name each user, or write '*' for all")]
    PrincipalPattern,
    #[error("'*' works only as a whole name")]
    PartialWildcard,
    #[error("brokers do not look up host names")]
    HostName,
    #[error("none of the operations applies to a {}", .0.name())]
    NoOperation(ResourceType),
    #[error("{} applies to none of the resources; leave it out", .0.name())]
    UnusedOperation(AclAction),
}

/// `alice` is short for `User:alice`.
pub fn parse_principal(text: &str) -> Result<String, &'static str> {
    match text.split_once(':').unwrap_or(("User", text)) {
        ("", _) | (_, "") => Err("write a name such as alice or User:alice"),
        (kind, name) => Ok(format!("{kind}:{name}")),
    }
}

/// An owner is the name of a resource, so its wildcard has no `User:`.
pub fn parse_token_owner(text: &str) -> Result<String, &'static str> {
    if text == WILDCARD { Ok(text.to_owned()) } else { parse_principal(text) }
}

/// A broker compares addresses as Java writes them. `None` for a host name, which would never match.
fn host_as_compared(host: &str) -> Option<String> {
    match host.parse().map(|address: IpAddr| address.to_canonical()) {
        Ok(IpAddr::V4(address)) => Some(address.to_string()),
        Ok(IpAddr::V6(address)) => Some(address.segments().map(|segment| format!("{segment:x}")).join(":")),
        Err(_) => (host == WILDCARD || host.contains('/')).then(|| host.to_owned()),
    }
}

fn is_empty_or<T>(values: &[T], matches: impl Fn(&T) -> bool) -> bool {
    values.is_empty() || values.iter().any(matches)
}

impl AclAction {
    /// Whether a broker ever asks for this operation on such a resource.
    pub fn applies_to(self, resource: ResourceType) -> bool {
        use ResourceType::{Cluster, Group, Topic, TransactionalId, User};
        match self {
            AclAction::All => true,
            AclAction::Describe => resource != User,
            AclAction::Read | AclAction::Delete => matches!(resource, Topic | Group),
            AclAction::Write => matches!(resource, Topic | TransactionalId),
            AclAction::Create | AclAction::Alter => matches!(resource, Topic | Cluster),
            AclAction::DescribeConfigs | AclAction::AlterConfigs => matches!(resource, Topic | Group | Cluster),
            AclAction::ClusterAction | AclAction::IdempotentWrite => resource == Cluster,
            AclAction::CreateTokens | AclAction::DescribeTokens => resource == User,
            AclAction::TwoPhaseCommit => resource == TransactionalId,
        }
    }
}

impl AclSelection {
    /// Whether the ACL has a say for one of the principals on one of the resources.
    pub fn is_touched_by(&self, acl: &Acl) -> bool {
        let covers = |name: &str| match acl.pattern {
            _ if name == WILDCARD => true,
            Pattern::Literal => acl.resource_name == name || acl.resource_name == WILDCARD,
            Pattern::Prefixed => name.starts_with(&acl.resource_name),
        };
        is_empty_or(&self.principals, |principal| acl.principal == *principal || acl.principal == EVERY_USER)
            && is_empty_or(&self.resources, |(kind, name)| acl.resource_type == *kind && covers(name))
    }

    /// Whether the ACL has exactly these names.
    pub fn matches(&self, acl: &Acl) -> bool {
        let has_pattern = match self.resources.is_empty() {
            true => !self.prefixed || acl.pattern == Pattern::Prefixed,
            false => acl.pattern == self.pattern(acl.resource_type),
        };
        has_pattern
            && acl.permission == self.permission()
            && is_empty_or(&self.principals, |principal| acl.principal == *principal)
            && is_empty_or(&self.resources, |(kind, name)| acl.resource_type == *kind && acl.resource_name == *name)
            && is_empty_or(&self.hosts, |host| acl.host == *host || host_as_compared(host).as_ref() == Some(&acl.host))
            && (!self.names_operations() || self.operations_on(acl.resource_type).contains(&acl.operation))
    }

    pub fn new_acls(&self) -> Result<Vec<Acl>, AclMistake> {
        self.check_names()?;
        let hosts = self.hosts.iter().map(|host| host_as_compared(host).ok_or(AclMistake::HostName));
        let mut hosts = hosts.collect::<Result<Vec<_>, _>>()?;
        if hosts.is_empty() {
            hosts.push(WILDCARD.to_owned());
        }
        let mut acls = SortedSet::new();
        for &(resource_type, ref name) in &self.resources {
            let mut operations = self.operations_on(resource_type);
            operations.retain(|operation| operation.applies_to(resource_type));
            if operations.is_empty() {
                return Err(AclMistake::NoOperation(resource_type));
            }
            for principal in &self.principals {
                for host in &hosts {
                    acls.extend(operations.iter().map(|operation| Acl {
                        principal: principal.clone(),
                        resource_type,
                        resource_name: name.clone(),
                        pattern: self.pattern(resource_type),
                        operation: *operation,
                        permission: self.permission(),
                        host: host.clone(),
                    }));
                }
            }
        }
        match self.operations.iter().find(|operation| acls.iter().all(|acl| acl.operation != **operation)) {
            Some(unused) => Err(AclMistake::UnusedOperation(*unused)),
            None => Ok(acls.into_iter().collect()),
        }
    }

    fn check_names(&self) -> Result<(), AclMistake> {
        if self.principals.is_empty() || self.resources.is_empty() || !self.names_operations() {
            return Err(AclMistake::Incomplete);
        }
        if self.resources.iter().any(|(_, name)| name.is_empty()) {
            return Err(AclMistake::EmptyName);
        }
        let is_miswritten = |kind: &str| kind != "User" && kind.eq_ignore_ascii_case("User");
        let owners = self.resources.iter().filter(|(kind, _)| *kind == ResourceType::User).map(|(_, name)| name);
        let principals = self.principals.iter().chain(owners);
        if principals.filter_map(|principal| principal.split_once(':')).any(|(kind, _)| is_miswritten(kind)) {
            return Err(AclMistake::PrincipalType);
        }
        if self.principals.iter().any(|principal| principal.ends_with(WILDCARD) && !principal.ends_with(":*")) {
            return Err(AclMistake::PrincipalPattern);
        }
        let is_glob = |(kind, name): &(ResourceType, String)| match kind {
            _ if name == WILDCARD => self.prefixed,
            ResourceType::Topic => name.contains(WILDCARD),
            _ => name.ends_with(WILDCARD),
        };
        if self.resources.iter().any(is_glob) { Err(AclMistake::PartialWildcard) } else { Ok(()) }
    }

    fn names_operations(&self) -> bool {
        self.producer || self.consumer || !self.operations.is_empty()
    }

    fn operations_on(&self, resource: ResourceType) -> Vec<AclAction> {
        use AclAction::{Create, Describe, Read, Write};
        let roles: [(bool, ResourceType, &[AclAction]); 4] = [
            (self.producer, ResourceType::Topic, &[Write, Describe, Create]),
            (self.producer, ResourceType::TransactionalId, &[Write, Describe]),
            (self.consumer, ResourceType::Topic, &[Read, Describe]),
            (self.consumer, ResourceType::Group, &[Read]),
        ];
        let chosen = roles.into_iter().filter(|(is_chosen, kind, _)| *is_chosen && *kind == resource);
        chosen.flat_map(|(_, _, operations)| operations).chain(&self.operations).copied().collect()
    }

    fn pattern(&self, resource: ResourceType) -> Pattern {
        if self.prefixed && resource != ResourceType::Cluster { Pattern::Prefixed } else { Pattern::Literal }
    }

    fn permission(&self) -> Permission {
        if self.deny { Permission::Deny } else { Permission::Allow }
    }
}
