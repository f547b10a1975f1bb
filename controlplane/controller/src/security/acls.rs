//! DescribeAcls, CreateAcls and DeleteAcls.

use super::acl_filter::{ANY, MATCH, OPERATIONS, PATTERN_TYPES, PERMISSIONS, RESOURCE_TYPES, filter_of, matches};
use crate::cluster_state::ClusterState;
use crate::error::{ApiError, ApiResult};
use crate::index::AclContent;
use crate::options::RECORDS_MAX;
use crate::request_context::{ActiveController, Decision};
use access::{AclResource, AclResourceType, check_acl_host};
use base::{SortedMap, SortedSet};
use image::{MetadataImage, MetadataRecord, MetadataVersion};
use settings::BrokerSettings;
use wire::ErrorCode;
use wire::messages::create_acls_request::AclCreation;
use wire::messages::create_acls_response::AclCreationResult;
use wire::messages::delete_acls_request::DeleteAclsFilter;
use wire::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use wire::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use wire::messages::{
    AccessControlEntryRecord, CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse, RemoveAccessControlEntryRecord,
};

/// How often one DeleteAcls may compare a filter with an ACL. A filter with an exact name meets only ACLs of that name.
const COMPARISONS_MAX: usize = 10_000_000;
/// The ACLs that the response to one DeleteAcls may list. An ACL counts for each filter that matches it.
const LISTED_MAX: usize = 10 * RECORDS_MAX;

fn check_enabled(settings: &BrokerSettings) -> ApiResult<()> {
    let message = "No Authorizer is configured. Set authorizer.class.name on all nodes.";
    settings.authorizer().map(drop).ok_or_else(|| ApiError::new(ErrorCode::SecurityDisabled, message))
}

pub(crate) fn describe(
    image: &MetadataImage,
    settings: &BrokerSettings,
    request: &DescribeAclsRequest,
) -> ApiResult<DescribeAclsResponse> {
    check_enabled(settings)?;
    let filter = filter_of(request);
    let mut by_pattern = SortedMap::new();
    for acl in image.acls.values().filter(|acl| matches(&filter, acl)) {
        let resource = by_pattern.entry((acl.resource_type, &acl.resource_name, acl.pattern_type));
        let resource = resource.or_insert_with(|| DescribeAclsResource {
            resource_type: acl.resource_type,
            resource_name: acl.resource_name.clone(),
            pattern_type: acl.pattern_type,
            ..Default::default()
        });
        resource.acls.push(AclDescription {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation,
            permission_type: acl.permission_type,
            unknown_tags: Default::default(),
        });
    }
    Ok(DescribeAclsResponse { resources: by_pattern.into_values().collect(), ..Default::default() })
}

/// An ACL that exists already is a success without a record.
pub(crate) fn create(controller: &mut ActiveController<'_>, request: &CreateAclsRequest) -> ApiResult<Decision> {
    let state = controller.state;
    check_enabled(state.settings)?;
    if request.creations.iter().any(is_filter) {
        // Kafka fails the whole request, without a message.
        return Err(ApiError::code_only(ErrorCode::UnknownServerError));
    }
    let mut results = Vec::new();
    let mut records = Vec::new();
    let mut created = SortedSet::new();
    for creation in &request.creations {
        if let Err(error) = check_creation(creation, state.level()) {
            results.push(creation_result(&error));
            continue;
        }
        results.push(AclCreationResult::default());
        let mut record = new_record(creation);
        let content = AclContent::of(&record);
        // `Decision::bounded` refuses too many records. Further ones would only take memory.
        if records.len() <= RECORDS_MAX && !state.index.has_acl(&content) && created.insert(content) {
            while record.id.is_zero() || state.image.acls.contains(&record.id) {
                record.id = controller.choices.acl_id();
            }
            records.push(MetadataRecord::v0(record));
        }
    }
    Decision::bounded(records, CreateAclsResponse { results, ..Default::default() })
}

fn is_filter(acl: &AclCreation) -> bool {
    [acl.resource_type, acl.resource_pattern_type, acl.operation, acl.permission_type].contains(&ANY)
        || acl.resource_pattern_type == MATCH
}

fn check_creation(acl: &AclCreation, level: MetadataVersion) -> ApiResult<()> {
    let cluster = AclResource::Cluster.name();
    if acl.resource_type == AclResourceType::Cluster as i8 && acl.resource_name != cluster {
        return Err(ApiError::invalid(format!("The only valid name for the CLUSTER resource is {cluster}")));
    }
    if acl.resource_name.is_empty() {
        return Err(ApiError::invalid("Invalid empty resource name"));
    }
    let numbers = [
        ("resourceType", RESOURCE_TYPES.contains(&acl.resource_type)),
        ("patternType", PATTERN_TYPES.contains(&acl.resource_pattern_type)),
        ("operation", OPERATIONS.contains(&acl.operation)),
        ("permissionType", PERMISSIONS.contains(&acl.permission_type)),
    ];
    if let Some((name, _)) = numbers.iter().find(|(_, is_known)| !is_known) {
        return Err(ApiError::invalid(format!("Invalid {name} UNKNOWN")));
    }
    if !acl.principal.contains(':') {
        return Err(ApiError::invalid(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal type from the principal \
             name)",
            acl.principal
        )));
    }
    if acl.host.contains('/') && !level.has_acl_networks() {
        let message = "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    check_acl_host(&acl.host).map_err(ApiError::invalid)
}

/// It has no id yet.
fn new_record(acl: &AclCreation) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.detached(),
        pattern_type: acl.resource_pattern_type,
        principal: acl.principal.detached(),
        host: acl.host.detached(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    }
}

fn creation_result(error: &ApiError) -> AclCreationResult {
    AclCreationResult { error_code: error.code(), error_message: error.message(), ..Default::default() }
}

pub(crate) fn creation_refusal(request: &CreateAclsRequest, error: &ApiError) -> CreateAclsResponse {
    CreateAclsResponse { results: vec![creation_result(error); request.creations.len()], ..Default::default() }
}

pub(crate) fn delete(state: &ClusterState<'_>, request: &DeleteAclsRequest) -> ApiResult<Decision> {
    check_enabled(state.settings)?;
    let mut filter_results = Vec::new();
    let mut removed = SortedSet::new();
    let mut comparisons = 0;
    let mut listed = 0;
    for filter in &request.filters {
        let checked = check_filter(filter);
        let mut result = filter_result(checked.as_ref().err().unwrap_or(&ApiError::NONE));
        for acl in candidates(state, filter).take_while(|_| checked.is_ok()) {
            comparisons += 1;
            if matches(filter, acl) {
                removed.insert(acl.id);
                result.matching_acls.push(matching_acl(acl));
            }
        }
        listed += result.matching_acls.len();
        if removed.len() > RECORDS_MAX {
            let message = format!("Cannot remove more than {RECORDS_MAX} acls in a single delete operation.");
            return Err(ApiError::invalid(message));
        }
        if comparisons > COMPARISONS_MAX || listed > LISTED_MAX {
            return Err(ApiError::invalid("These filters take too long. Send fewer of them at a time."));
        }
        filter_results.push(result);
    }
    let removal = |id| MetadataRecord::v0(RemoveAccessControlEntryRecord { id, ..Default::default() });
    let response = DeleteAclsResponse { filter_results, ..Default::default() };
    Decision::atomic(removed.into_iter().map(removal).collect(), response)
}

fn check_filter(filter: &DeleteAclsFilter) -> ApiResult<()> {
    if !RESOURCE_TYPES.contains(&filter.resource_type_filter) || !PATTERN_TYPES.contains(&filter.pattern_type_filter) {
        return Err(ApiError::invalid("Unknown patternFilter."));
    }
    if !OPERATIONS.contains(&filter.operation) || !PERMISSIONS.contains(&filter.permission_type) {
        return Err(ApiError::invalid("Unknown entryFilter."));
    }
    Ok(())
}

/// The ACLs that a filter may match.
fn candidates<'a>(
    state: &'a ClusterState<'_>,
    filter: &'a DeleteAclsFilter,
) -> Box<dyn Iterator<Item = &'a AccessControlEntryRecord> + 'a> {
    let acls = &state.image.acls;
    match filter.resource_name_filter.as_ref().filter(|_| filter.pattern_type_filter != MATCH) {
        Some(name) => Box::new(state.index.acls_named(name).filter_map(|id| acls.get(&id)).map(AsRef::as_ref)),
        None => Box::new(acls.values().map(AsRef::as_ref)),
    }
}

fn matching_acl(acl: &AccessControlEntryRecord) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_message: None,
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    }
}

fn filter_result(error: &ApiError) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult { error_code: error.code(), error_message: error.message(), ..Default::default() }
}

pub(crate) fn deletion_refusal(request: &DeleteAclsRequest, error: &ApiError) -> DeleteAclsResponse {
    DeleteAclsResponse { filter_results: vec![filter_result(error); request.filters.len()], ..Default::default() }
}
