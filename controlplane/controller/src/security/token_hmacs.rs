//! The HMACs of delegation tokens. A request names a token by its HMAC, and the metadata has only its id.

use image::MetadataImage;
use sasl::token_hmac;
use settings::BrokerSettings;
use std::collections::HashMap;
use wire::{KafkaString, MetadataRecordKind};

/// `None` if tokens are switched off.
pub(crate) fn token_secret(settings: &BrokerSettings) -> Option<String> {
    let properties = settings.security_properties("");
    properties.text("delegation.token.secret.key").filter(|secret| !secret.is_empty()).map(str::to_owned)
}

pub(crate) struct TokenHmacs {
    secret: String,
    /// The hasher has a random key, so the time of a look-up does not tell how close a guess was.
    ids: HashMap<Vec<u8>, KafkaString>,
}

impl TokenHmacs {
    /// `None` if tokens are switched off.
    pub fn of(settings: &BrokerSettings, image: &MetadataImage) -> Option<TokenHmacs> {
        let secret = token_secret(settings)?;
        let ids = image.tokens.keys().map(|id| (token_hmac(&secret, id), id.clone())).collect();
        Some(TokenHmacs { secret, ids })
    }

    pub fn hmac(&self, id: &str) -> Vec<u8> {
        token_hmac(&self.secret, id)
    }

    pub fn id(&self, hmac: &[u8]) -> Option<&KafkaString> {
        self.ids.get(hmac)
    }

    pub fn on_record(&mut self, record: &MetadataRecordKind) {
        match record {
            MetadataRecordKind::DelegationToken(r) => drop(self.ids.insert(self.hmac(&r.token_id), r.token_id.clone())),
            MetadataRecordKind::RemoveDelegationToken(r) => drop(self.ids.remove(&self.hmac(&r.token_id))),
            _ => {}
        }
    }
}
