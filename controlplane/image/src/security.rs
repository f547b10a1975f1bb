//! The ACLs, credentials, tokens and quotas of an image, in the form in which logins and checks use them.

use crate::cow_map::CowMap;
use crate::image::{MetadataImage, ScramUser};
use crate::record::MetadataRecord;
use base::Secret;
use link::{ScramCredential, ViewToken};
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
