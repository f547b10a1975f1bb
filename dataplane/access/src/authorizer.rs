//! Decides as Kafka's StandardAuthorizer does: a super user may do everything. For others, a denial wins over a
//! permission, and `allow.everyone.if.no.acl.found` decides about a resource without any ACL.

use crate::acl::acls::Acls;
use crate::acl::terms::{AclOperation, AclResource, AclResourceType};
use crate::audit;
use crate::caller::Caller;
use crate::checks::checks_of;
use base::{Principal, SortedSet};
use settings::BrokerSettings;
use std::sync::Arc;
use wire::ApiKey;

/// Before Kafka searches for any resource that a caller may use, it asks about one of this name.
const PROBED_NAME: &str = "hardcode";

/// A clone is cheap. The default allows everything, like a node without `authorizer.class.name`.
#[derive(Clone, Debug, Default)]
pub struct Authorizer(Option<Arc<Policy>>);

#[derive(Clone, Debug)]
struct Policy {
    super_users: Arc<SortedSet<String>>,
    allows_without_acl: bool,
    /// `None` until the node knows the current ACLs.
    acls: Option<Acls>,
}

impl Authorizer {
    /// The authorizer of a node. If there is one, it denies everything to all but super users until `with_acls`.
    pub fn of(settings: &BrokerSettings) -> Authorizer {
        match settings.authorizer() {
            Some(own) => Authorizer::standard(own.super_users, own.allow_everyone_if_no_acl_found),
            None => Authorizer::default(),
        }
    }

    /// `super_users` are principals, such as `User:admin`.
    pub fn standard(super_users: impl IntoIterator<Item = String>, allows_without_acl: bool) -> Authorizer {
        let super_users = Arc::new(super_users.into_iter().collect());
        Authorizer(Some(Arc::new(Policy { super_users, allows_without_acl, acls: None })))
    }

    pub fn with_acls(&self, acls: &Acls) -> Authorizer {
        Authorizer(self.0.as_deref().map(|policy| Arc::new(Policy { acls: Some(acls.clone()), ..policy.clone() })))
    }

    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Whether decisions about this principal are final. If not, it must get no denial, because clients give up then.
    pub fn is_ready_for(&self, principal: &Principal) -> bool {
        self.0.as_ref().is_none_or(|policy| policy.acls.is_some() || policy.is_super_user(principal))
    }

    pub fn rights(&self, api: ApiKey, caller: Caller) -> Rights {
        Rights { authorizer: self.clone(), api, caller }
    }
}

impl Policy {
    fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(principal.as_str())
    }
}

/// What the sender of one request may do, by the ACLs of the time when the request began. A clone is cheap.
#[derive(Clone, Debug)]
pub struct Rights {
    authorizer: Authorizer,
    api: ApiKey,
    caller: Caller,
}

impl Rights {
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Whether every check will pass: there is no authorizer, or the caller is a super user.
    pub fn are_unlimited(&self) -> bool {
        self.authorizer.0.as_ref().is_none_or(|policy| policy.is_super_user(&self.caller.principal))
    }

    /// For what the client has asked for. A denial goes to the audit log.
    pub fn allows(&self, operation: AclOperation, resource: AclResource<'_>) -> bool {
        let is_allowed = self.allows_quietly(operation, resource);
        if !is_allowed {
            audit::denial(&self.caller, self.api, operation, resource);
        }
        is_allowed
    }

    /// To filter a listing, or where another right would do as well.
    pub fn allows_quietly(&self, operation: AclOperation, resource: AclResource<'_>) -> bool {
        let kind = resource.resource_type();
        self.is_in_table(operation, kind) && self.decide(operation, kind, resource.name())
    }

    /// Whether there can be a resource of this type on which the operation is allowed (KIP-679). Not audited.
    pub fn allows_some(&self, operation: AclOperation, kind: AclResourceType) -> bool {
        let acls = self.authorizer.0.as_ref().and_then(|policy| policy.acls.as_ref());
        let is_found = || acls.is_some_and(|acls| acls.allow_some(&self.caller, operation, kind));
        self.is_in_table(operation, kind) && (self.decide(operation, kind, PROBED_NAME) || is_found())
    }

    /// The bit field that responses have (KIP-430).
    pub fn authorized_operations(&self, resource: AclResource<'_>) -> i32 {
        let kind = resource.resource_type();
        let allowed = kind.operations().iter().filter(|operation| self.decide(**operation, kind, resource.name()));
        allowed.fold(0, |bits, operation| bits | (1 << *operation as i32))
    }

    fn decide(&self, operation: AclOperation, kind: AclResourceType, name: &str) -> bool {
        let Some(policy) = &self.authorizer.0 else { return true };
        let allow = |acls: &Acls| acls.decide(&self.caller, operation, kind, name).unwrap_or(policy.allows_without_acl);
        policy.is_super_user(&self.caller.principal) || policy.acls.as_ref().is_some_and(allow)
    }

    fn is_in_table(&self, operation: AclOperation, kind: AclResourceType) -> bool {
        let mut checks = checks_of(self.api).iter();
        let is_named = checks.any(|check| check.operation == operation && check.resource_type == kind);
        debug_assert!(is_named, "checks.rs does not name {operation:?} on {kind:?} for {}", self.api);
        is_named || !self.authorizer.is_enabled()
    }
}
