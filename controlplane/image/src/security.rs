//! The ACLs, credentials, tokens and quotas of an image, in the form in which logins and checks use them.

use crate::cow_map::CowMap;
use crate::delta::MetadataDelta;
use crate::image::{MetadataImage, QuotaEntity, ScramUser};
use crate::record::MetadataRecord;
use base::{Secret, Uuid};
use link::{ScramCredential, SecurityChange, ViewAcl, ViewToken};
use std::sync::Arc;
use wire::KafkaString;
use wire::messages::{DelegationTokenRecord, UserScramCredentialRecord};

/// The SCRAM users and the delegation tokens of an image. A clone is cheap.
#[derive(Clone, Default)]
pub struct Credentials {
    scram: CowMap<ScramUser, Arc<UserScramCredentialRecord>>,
    tokens: CowMap<KafkaString, Arc<DelegationTokenRecord>>,
}

impl Credentials {
    pub fn of(image: &MetadataImage) -> Credentials {
        Credentials { scram: image.scram.clone(), tokens: image.tokens.clone() }
    }

    /// `mechanism` is Kafka's number.
    pub fn scram_credential(&self, name: &str, mechanism: i8) -> Option<ScramCredential> {
        self.scram.get(&(mechanism, name.into())).map(|record| scram_credential(record))
    }

    pub fn token(&self, id: &str) -> Option<ViewToken> {
        self.tokens.get(id).map(|record| view_token(record))
    }
}

/// The record that gives a user a credential.
pub fn scram_record(name: &str, mechanism: i8, credential: &ScramCredential) -> MetadataRecord {
    MetadataRecord::v0(UserScramCredentialRecord {
        name: name.into(),
        mechanism,
        salt: credential.salt.clone().into(),
        stored_key: credential.stored_key.expose().clone().into(),
        server_key: credential.server_key.expose().clone().into(),
        iterations: credential.iterations,
        unknown_tags: Default::default(),
    })
}

/// Everything of this kind that an image has.
pub(crate) fn whole_security(image: &MetadataImage) -> impl Iterator<Item = SecurityChange> {
    let acls = image.acls.keys().map(|id| acl_change(image, *id));
    let users = image.scram.keys().map(|user| user_change(image, user));
    let tokens = image.tokens.keys().map(|id| token_change(image, id));
    acls.chain(users).chain(tokens).chain(image.quotas.keys().map(|entity| quota_change(image, entity)))
}

/// What a delta has changed. `image` is the one after it.
pub fn changed_security(image: &MetadataImage, delta: &MetadataDelta) -> impl Iterator<Item = SecurityChange> {
    let acls = delta.acls.iter().map(|id| acl_change(image, *id));
    let users = delta.scram.iter().map(|user| user_change(image, user));
    let tokens = delta.tokens.iter().map(|id| token_change(image, id));
    acls.chain(users).chain(tokens).chain(delta.quotas.iter().map(|entity| quota_change(image, entity)))
}

/// The size of the parts that clients choose.
pub(crate) fn security_bytes(change: &SecurityChange) -> usize {
    match change {
        SecurityChange::Acl { acl, .. } => {
            acl.as_ref().map_or(0, |acl| acl.resource_name.len() + acl.principal.len() + acl.host.len())
        }
        SecurityChange::ScramUser { name, credential, .. } => {
            name.len() + credential.as_ref().map_or(0, |credential| credential.salt.len())
        }
        SecurityChange::Token { token, .. } => token.as_ref().map_or(0, |token| token.owner.len()),
        SecurityChange::Quotas { entity, .. } => entity.iter().flat_map(|(_, name)| name).map(String::len).sum(),
    }
}

fn acl_change(image: &MetadataImage, id: Uuid) -> SecurityChange {
    let acl = image.acls.get(&id).map(|record| ViewAcl {
        resource_type: record.resource_type,
        resource_name: record.resource_name.to_string(),
        pattern_type: record.pattern_type,
        principal: record.principal.to_string(),
        host: record.host.to_string(),
        operation: record.operation,
        permission_type: record.permission_type,
    });
    SecurityChange::Acl { id, acl }
}

fn user_change(image: &MetadataImage, user: &ScramUser) -> SecurityChange {
    let (mechanism, name) = user;
    let credential = image.scram.get(user).map(|record| scram_credential(record));
    SecurityChange::ScramUser { name: name.to_string(), mechanism: *mechanism, credential }
}

fn token_change(image: &MetadataImage, id: &str) -> SecurityChange {
    SecurityChange::Token { id: id.to_owned(), token: image.tokens.get(id).map(|record| view_token(record)) }
}

fn quota_change(image: &MetadataImage, entity: &QuotaEntity) -> SecurityChange {
    let values = image.quotas.get(entity).into_iter().flat_map(|values| values.iter());
    SecurityChange::Quotas {
        entity: entity.iter().map(|(kind, name)| (kind.to_string(), name.as_deref().map(str::to_owned))).collect(),
        values: values.map(|(key, value)| (key.to_string(), *value)).collect(),
    }
}

fn scram_credential(record: &UserScramCredentialRecord) -> ScramCredential {
    ScramCredential {
        salt: record.salt.to_vec(),
        stored_key: Secret::new(record.stored_key.to_vec()),
        server_key: Secret::new(record.server_key.to_vec()),
        iterations: record.iterations,
    }
}

fn view_token(record: &DelegationTokenRecord) -> ViewToken {
    ViewToken { owner: record.owner.to_string(), expires_at: record.expiration_timestamp.min(record.max_timestamp) }
}
