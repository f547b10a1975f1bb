//! PLAIN (RFC 4616): one message with a name and a password.

use crate::jaas::{Jaas, PLAIN_MODULE};
use crate::server::exchange::Denial;
use crate::{SaslError, secrets_are_equal};
use base::{Principal, Secret};
use std::collections::BTreeMap;

pub(crate) fn client_message(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}

#[derive(Debug)]
pub(crate) struct PlainUsers(BTreeMap<String, Secret>);

impl PlainUsers {
    pub fn new(jaas: &Jaas) -> Result<PlainUsers, SaslError> {
        let mut options = jaas.options(&[PLAIN_MODULE]).peekable();
        options.peek().ok_or_else(|| jaas.missing(PLAIN_MODULE, "user_NAME=\"PASSWORD\""))?;
        let mut users = BTreeMap::new();
        for (option, password) in options {
            if let Some(user) = option.strip_prefix("user_") {
                users.entry(user.to_owned()).or_insert_with(|| Secret::new(password.to_owned()));
            }
        }
        Ok(PlainUsers(users))
    }

    pub fn check(&self, message: &str) -> Result<Principal, Denial> {
        let parts: Vec<&str> = message.splitn(4, '\0').collect();
        let [authorization_id, user, password] = parts[..] else {
            return Err(Denial::told(format!("Invalid SASL/PLAIN response: expected 3 tokens, got {}", parts.len())));
        };
        if user.is_empty() {
            return Err(Denial::told("Authentication failed: username not specified"));
        }
        if password.is_empty() {
            return Err(Denial::told("Authentication failed: password not specified").of_user(user));
        }
        // An unknown user takes the same time, and fails because the password is not empty.
        let expected = self.0.get(user).map_or("", |password| password.expose());
        if !secrets_are_equal(password.as_bytes(), expected.as_bytes()) {
            return Err(Denial::told("Authentication failed: Invalid username or password").of_user(user));
        }
        Denial::check_authorization_id(authorization_id, user)?;
        Ok(Principal::user(user))
    }
}
