//! The SCRAM credentials of delegation tokens. The metadata has none, so each listener derives them at their first use.

use crate::{ScramMechanism, random_text, salted_password, scram_credential, token_hmac};
use base::Secret;
use base64::prelude::{BASE64_STANDARD, Engine};
use link::ScramCredential;
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

/// Credentials that a listener keeps. With more, it forgets all and begins again.
const DERIVED_MAX: usize = 4096;

#[derive(Debug)]
pub(crate) struct TokenCredentials {
    secret_key: Secret,
    derived: Mutex<HashMap<(String, ScramMechanism), ScramCredential>>,
}

impl TokenCredentials {
    pub fn new(secret_key: &str) -> TokenCredentials {
        TokenCredentials { secret_key: Secret::new(secret_key.to_owned()), derived: Mutex::default() }
    }

    /// May take milliseconds. The caller has checked that the token exists.
    pub fn derive(&self, token_id: &str, mechanism: ScramMechanism) -> ScramCredential {
        let derived = || self.derived.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (token_id.to_owned(), mechanism);
        if let Some(credential) = derived().get(&key) {
            return credential.clone();
        }
        let password = BASE64_STANDARD.encode(token_hmac(self.secret_key.expose(), token_id));
        let salt = random_text().into_bytes();
        let salted = salted_password(mechanism, &password, &salt, ScramMechanism::ITERATIONS_MIN);
        let credential = scram_credential(mechanism, &salted, &salt, ScramMechanism::ITERATIONS_MIN);
        let mut derived = derived();
        if derived.len() >= DERIVED_MAX {
            derived.clear();
        }
        derived.entry(key).or_insert(credential).clone()
    }
}
