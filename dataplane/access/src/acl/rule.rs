//! One ACL, ready to be matched.

use crate::acl::host::Host;
use crate::acl::terms::AclOperation;
use base::Uuid;
use link::ViewAcl;
use std::net::IpAddr;
use std::sync::Arc;

/// Kafka's numbers of a pattern type, an operation and a permission type.
const LITERAL: i8 = 3;
pub(super) const ALL_OPERATIONS: i8 = 2;
const ALLOW: i8 = 3;

/// How an ACL's name is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pattern {
    pub resource_type: i8,
    pub is_prefix: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rule {
    pub id: Uuid,
    pub pattern: Pattern,
    pub name: Arc<str>,
    pub principal: Arc<str>,
    pub allows: bool,
    host: Host,
    pub operation: i8,
}

impl Rule {
    pub fn new(id: Uuid, acl: &ViewAcl) -> Rule {
        Rule {
            id,
            pattern: Pattern { resource_type: acl.resource_type, is_prefix: acl.pattern_type != LITERAL },
            name: acl.resource_name.as_str().into(),
            principal: acl.principal.as_str().into(),
            allows: acl.permission_type == ALLOW,
            host: Host::parse(&acl.host),
            operation: acl.operation,
        }
    }

    /// Whether the rule is about this very operation from this address.
    pub fn names(&self, operation: AclOperation, address: IpAddr) -> bool {
        (self.operation == ALL_OPERATIONS || self.operation == operation as i8) && self.host.matches(address)
    }

    /// The same, but whoever may use a resource may also describe it. A denial implies nothing.
    pub fn covers(&self, operation: AclOperation, address: IpAddr) -> bool {
        use AclOperation::*;
        let stronger: &[AclOperation] = match operation {
            Describe if self.allows => &[Read, Write, Delete, Alter],
            DescribeConfigs if self.allows => &[AlterConfigs],
            _ => &[],
        };
        self.names(operation, address) || stronger.iter().any(|operation| self.names(*operation, address))
    }
}
