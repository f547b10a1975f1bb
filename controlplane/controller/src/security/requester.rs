//! The sender of a request, and the checks that several APIs share.

use crate::error::{ApiError, ApiResult};
use access::{AclOperation, AclResource, AclResourceType, Authorizer, Caller, Quota, Rights, checks_of};
use base::Principal;
use image::resource_type;
use std::net::Ipv4Addr;
use wire::{ApiKey, ErrorCode};

#[derive(Clone, Debug)]
pub struct Requester {
    pub rights: Rights,
    /// `controller_mutation_rate`.
    pub mutation_quota: Option<Quota>,
    /// The principal comes from SASL or from a certificate. For a forwarded request, the broker has checked that.
    pub has_authenticated: bool,
    /// A broker has checked the request, and has passed it on.
    pub is_forwarded: bool,
}

impl Requester {
    /// The controller's own process, which needs no right.
    pub(crate) fn own(api: ApiKey) -> Requester {
        let caller = Caller { principal: Principal::anonymous(), address: Ipv4Addr::LOCALHOST.into() };
        Requester {
            rights: Authorizer::default().rights(api, caller),
            mutation_quota: None,
            has_authenticated: false,
            is_forwarded: false,
        }
    }

    pub(crate) fn principal(&self) -> &Principal {
        &self.rights.caller().principal
    }

    /// Checks the rights on the cluster that every request of this API needs.
    pub fn check_cluster(&self, api: ApiKey) -> Result<(), ApiError> {
        let checks = checks_of(api);
        let on_cluster = checks.iter().filter(|check| check.resource_type == AclResourceType::Cluster);
        on_cluster.filter(|check| check.condition.is_empty()).try_for_each(|check| self.require(check.operation))
    }

    /// Checks one right on the cluster.
    pub fn require(&self, operation: AclOperation) -> Result<(), ApiError> {
        if self.rights.allows(operation, AclResource::Cluster) {
            return Ok(());
        }
        let message = format!("This request needs the right {operation:?} on the cluster.");
        Err(ApiError::new(ErrorCode::ClusterAuthorizationFailed, message))
    }
}

/// Checks a right on the settings of a resource. All but topics and groups belong to the cluster.
pub(crate) fn check_config_right(rights: &Rights, operation: AclOperation, kind: i8, name: &str) -> ApiResult<()> {
    let (resource, error) = match kind {
        resource_type::TOPIC => (AclResource::Topic(name), ErrorCode::TopicAuthorizationFailed),
        resource_type::GROUP => (AclResource::Group(name), ErrorCode::GroupAuthorizationFailed),
        _ => (AclResource::Cluster, ErrorCode::ClusterAuthorizationFailed),
    };
    if rights.allows(operation, resource) { Ok(()) } else { Err(ApiError::with_default_message(error)) }
}
