//! Lists, creates and deletes ACLs.

use crate::spreading::await_spreading;
use base::SortedSet;
use client::{ClientError, ClientResult as Result, Cluster, ErrorKind, Subject, Target, check};
use serde::{Deserialize, Serialize};
use wire::messages::create_acls_request::AclCreation;
use wire::messages::delete_acls_request::DeleteAclsFilter;
use wire::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

/// In a filter, this code matches every value of a term.
const ANY: i8 = 1;
/// A controller refuses a request that makes more than 10,000 records.
const ACLS_PER_REQUEST_MAX: usize = 1000;
/// A controller compares each filter with all ACLs of its resource, while other requests wait. Pollux refuses a request
/// with more than 10 million comparisons.
const FILTERS_PER_REQUEST_MAX: usize = 50;

/// Defines an enum with Kafka's codes, and with one name for the command line, tables and JSON.
macro_rules! term {
    ($term:ident { $($variant:ident = $code:literal $name:literal,)* }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
        pub enum $term {
            $(#[serde(rename = $name)] #[value(name = $name)] $variant = $code,)*
        }

        impl $term {
            pub fn name(self) -> &'static str {
                match self {
                    $($term::$variant => $name,)*
                }
            }

            fn from_code(code: i8) -> Result<$term> {
                match code {
                    $($code => Ok($term::$variant),)*
                    _ => Err(unknown_term(stringify!($term), code)),
                }
            }
        }
    };
}

term!(AclAction {
    All = 2 "all",
    Read = 3 "read",
    Write = 4 "write",
    Create = 5 "create",
    Delete = 6 "delete",
    Alter = 7 "alter",
    Describe = 8 "describe",
    ClusterAction = 9 "cluster-action",
    DescribeConfigs = 10 "describe-configs",
    AlterConfigs = 11 "alter-configs",
    IdempotentWrite = 12 "idempotent-write",
    CreateTokens = 13 "create-tokens",
    DescribeTokens = 14 "describe-tokens",
    TwoPhaseCommit = 15 "two-phase-commit",
});

term!(ResourceType {
    Topic = 2 "topic",
    Group = 3 "group",
    Cluster = 4 "cluster",
    TransactionalId = 5 "transactional-id",
    DelegationToken = 6 "delegation-token",
    User = 7 "user",
});

term!(Pattern {
    Literal = 3 "literal",
    Prefixed = 4 "prefixed",
});

term!(Permission {
    Deny = 2 "deny",
    Allow = 3 "allow",
});

fn unknown_term(term: &str, code: i8) -> ClientError {
    ClientError::new(
        ErrorKind::Unsupported,
        format!("an ACL has the unknown {term} {code}; use the cluster's own tools"),
    )
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    /// Such as `User:alice`.
    pub principal: String,
    pub resource_type: ResourceType,
    pub resource_name: String,
    pub pattern: Pattern,
    pub operation: AclAction,
    pub permission: Permission,
    pub host: String,
}

impl Acl {
    /// Whether its resource name matches this one.
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern {
            Pattern::Literal => self.resource_name == name || self.resource_name == "*",
            Pattern::Prefixed => name.starts_with(&self.resource_name),
        }
    }

    /// This ACL if it holds for the topic, or else a copy that does.
    pub fn for_topic(&self, name: &str) -> Acl {
        match self.covers(name) {
            true => self.clone(),
            false => Acl { resource_name: name.to_owned(), pattern: Pattern::Literal, ..self.clone() },
        }
    }

    pub fn phrase(&self) -> String {
        let Acl { principal, resource_name, host, .. } = self;
        let permission = self.permission.name();
        let resource = format!("{} {} {resource_name}", self.pattern.name(), self.resource_type.name());
        format!("the ACL {permission} {principal} {} on the {resource}, from the host {host}", self.operation.name())
    }

    fn creation(&self) -> AclCreation {
        AclCreation {
            resource_type: self.resource_type as i8,
            resource_name: self.resource_name.as_str().into(),
            resource_pattern_type: self.pattern as i8,
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: self.operation as i8,
            permission_type: self.permission as i8,
            ..Default::default()
        }
    }

    /// Matches this ACL and no other.
    fn exact_filter(&self) -> DeleteAclsFilter {
        let acl = self.creation();
        DeleteAclsFilter {
            resource_type_filter: acl.resource_type,
            resource_name_filter: Some(acl.resource_name),
            pattern_type_filter: acl.resource_pattern_type,
            principal_filter: Some(acl.principal),
            host_filter: Some(acl.host),
            operation: acl.operation,
            permission_type: acl.permission_type,
            ..Default::default()
        }
    }
}

pub fn list_acls(cluster: &mut Cluster) -> Result<SortedSet<Acl>> {
    cluster.retry(|cluster| acls_from(cluster, Target::Any))
}

/// An ACL that exists is no error. After an error, some of the others may have been created.
pub fn add_acls(cluster: &mut Cluster, acls: &[Acl]) -> Result<()> {
    for part in acls.chunks(ACLS_PER_REQUEST_MAX) {
        let request = CreateAclsRequest { creations: part.iter().map(Acl::creation).collect(), ..Default::default() };
        cluster.retry(|cluster| {
            for result in cluster.call(Target::Any, 3, &request)?.results {
                check(result.error_code, result.error_message.as_deref(), Subject::Cluster)?;
            }
            Ok(())
        })?;
    }
    await_acls(cluster, acls, true);
    Ok(())
}

/// An ACL that does not exist is no error. After an error, some of the others may have been deleted.
pub fn remove_acls(cluster: &mut Cluster, acls: &[Acl]) -> Result<()> {
    for part in acls.chunks(FILTERS_PER_REQUEST_MAX) {
        let filters = part.iter().map(Acl::exact_filter).collect();
        let request = DeleteAclsRequest { filters, ..Default::default() };
        cluster.retry(|cluster| {
            for filter in cluster.call(Target::Any, 3, &request)?.filter_results {
                check(filter.error_code, filter.error_message.as_deref(), Subject::Cluster)?;
                for acl in filter.matching_acls {
                    check(acl.error_code, acl.error_message.as_deref(), Subject::Cluster)?;
                }
            }
            Ok(())
        })?;
    }
    await_acls(cluster, acls, false);
    Ok(())
}

fn await_acls(cluster: &mut Cluster, acls: &[Acl], shall_exist: bool) {
    await_spreading(cluster, &|cluster, broker| {
        let found = acls_from(cluster, broker)?;
        Ok(acls.iter().all(|acl| found.contains(acl) == shall_exist))
    });
}

fn acls_from(cluster: &mut Cluster, broker: Target<'_>) -> Result<SortedSet<Acl>> {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        resource_name_filter: None,
        principal_filter: None,
        host_filter: None,
        ..Default::default()
    };
    let response = cluster.call(broker, 3, &request)?;
    check(response.error_code, response.error_message.as_deref(), Subject::Cluster)?;
    let mut acls = SortedSet::new();
    for resource in response.resources {
        for found in resource.acls {
            acls.insert(Acl {
                principal: found.principal.to_string(),
                resource_type: ResourceType::from_code(resource.resource_type)?,
                resource_name: resource.resource_name.to_string(),
                pattern: Pattern::from_code(resource.pattern_type)?,
                operation: AclAction::from_code(found.operation)?,
                permission: Permission::from_code(found.permission_type)?,
                host: found.host.to_string(),
            });
        }
    }
    Ok(acls)
}
