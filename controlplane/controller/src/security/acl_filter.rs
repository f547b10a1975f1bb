//! Which ACLs a request of DescribeAcls or DeleteAcls means, and Kafka's numbers for their parts.

use std::ops::RangeInclusive;
use wire::RequestKind;
use wire::messages::delete_acls_request::DeleteAclsFilter;
use wire::messages::{AccessControlEntryRecord, DescribeAclsRequest};

/// Each of the four numbers of an ACL has these two values.
const UNKNOWN: i8 = 0;
pub(super) const ANY: i8 = 1;
/// The pattern type of a filter for all ACLs that apply to a name.
pub(super) const MATCH: i8 = 2;
const LITERAL: i8 = 3;

pub(super) const RESOURCE_TYPES: RangeInclusive<i8> = ANY..=7;
pub(super) const PATTERN_TYPES: RangeInclusive<i8> = ANY..=4;
pub(super) const OPERATIONS: RangeInclusive<i8> = ANY..=15;
pub(super) const PERMISSIONS: RangeInclusive<i8> = ANY..=3;

/// Kafka treats a request about ACLs as undecodable if one of its numbers is UNKNOWN.
pub fn is_malformed(request: &RequestKind) -> bool {
    let has_unknown = |f: &DeleteAclsFilter| {
        [f.resource_type_filter, f.pattern_type_filter, f.operation, f.permission_type].contains(&UNKNOWN)
    };
    match request {
        RequestKind::DescribeAcls(request) => has_unknown(&filter_of(request)),
        RequestKind::DeleteAcls(request) => request.filters.iter().any(has_unknown),
        RequestKind::CreateAcls(request) => request.creations.iter().any(|acl| {
            [acl.resource_type, acl.resource_pattern_type, acl.operation, acl.permission_type].contains(&UNKNOWN)
        }),
        _ => false,
    }
}

pub(super) fn filter_of(request: &DescribeAclsRequest) -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter.clone(),
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter.clone(),
        host_filter: request.host_filter.clone(),
        operation: request.operation,
        permission_type: request.permission_type,
        unknown_tags: Default::default(),
    }
}

pub(super) fn matches(filter: &DeleteAclsFilter, acl: &AccessControlEntryRecord) -> bool {
    let has_name = |name: &str| match filter.pattern_type_filter {
        MATCH if acl.pattern_type == LITERAL => acl.resource_name == name || acl.resource_name == "*",
        MATCH => name.starts_with(acl.resource_name.as_str()),
        _ => acl.resource_name == name,
    };
    [ANY, acl.resource_type].contains(&filter.resource_type_filter)
        && [ANY, MATCH, acl.pattern_type].contains(&filter.pattern_type_filter)
        && [ANY, acl.operation].contains(&filter.operation)
        && [ANY, acl.permission_type].contains(&filter.permission_type)
        && filter.resource_name_filter.as_deref().is_none_or(has_name)
        && filter.principal_filter.as_deref().is_none_or(|principal| acl.principal == principal)
        && filter.host_filter.as_deref().is_none_or(|host| acl.host == host)
}
