//! The part of a view that decides who gets in, and what they may do. It is never saved.

use access::{Acls, Quotas, SharedMap};
use link::{ScramCredential, SecurityChange, ViewToken};
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub(crate) struct Security {
    pub(crate) acls: Acls,
    pub(crate) quotas: Quotas,
    /// By user and mechanism.
    pub(crate) credentials: Arc<SharedMap<(String, i8), Arc<ScramCredential>>>,
    pub(crate) tokens: Arc<SharedMap<String, Arc<ViewToken>>>,
}

impl Security {
    pub(crate) fn apply(&mut self, change: SecurityChange) {
        match change {
            SecurityChange::Acl { id, acl: Some(acl) } => self.acls.insert(id, &acl),
            SecurityChange::Acl { id, acl: None } => self.acls.remove(id),
            SecurityChange::ScramUser { name, mechanism, credential: Some(credential) } => {
                Arc::make_mut(&mut self.credentials).insert((name, mechanism), Arc::new(credential));
            }
            SecurityChange::ScramUser { name, mechanism, credential: None } => {
                Arc::make_mut(&mut self.credentials).remove(&(name, mechanism));
            }
            SecurityChange::Token { id, token: Some(token) } => {
                Arc::make_mut(&mut self.tokens).insert(id, Arc::new(token));
            }
            SecurityChange::Token { id, token: None } => {
                Arc::make_mut(&mut self.tokens).remove(&id);
            }
            SecurityChange::Quotas { entity, values } => self.quotas.apply(&entity, &values),
        }
    }
}
