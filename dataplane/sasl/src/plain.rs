//! PLAIN (RFC 4616): one message with a name and a password.

use crate::SaslError;
use crate::jaas::{Jaas, PLAIN_MODULE};
use crate::secrets::secrets_are_equal;
use crate::server::cause::Cause;
use base::{Principal, Secret, SortedMap};

pub(crate) fn client_message(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}

#[derive(Debug)]
pub(crate) struct PlainUsers(SortedMap<String, Secret>);

impl PlainUsers {
    pub fn new(jaas: &Jaas) -> Result<PlainUsers, SaslError> {
        let missing = || jaas.missing(PLAIN_MODULE, "user_NAME=\"PASSWORD\"");
        if jaas.is_empty() {
            return Err(missing());
        }
        let mut users = SortedMap::new();
        for (option, password) in jaas.options(&[PLAIN_MODULE]) {
            if let Some(user) = option.strip_prefix("user_") {
                users.entry(user.to_owned()).or_insert_with(|| Secret::new(password.to_owned()));
            }
        }
        if users.is_empty() {
            tracing::warn!("nobody can log in with PLAIN: {}", missing());
        }
        Ok(PlainUsers(users))
    }

    pub fn check(&self, message: &str) -> Result<Principal, Cause> {
        let parts: Vec<&str> = message.splitn(4, '\0').collect();
        let [authorization_id, user, password] = parts[..] else {
            return Err(Cause::told(format!("Invalid SASL/PLAIN response: expected 3 tokens, got {}", parts.len())));
        };
        if user.is_empty() {
            return Err(Cause::told("Authentication failed: username not specified"));
        }
        if password.is_empty() {
            return Err(Cause::told("Authentication failed: password not specified").of_user(user));
        }
        // An unknown user takes the same time, and fails because the password is not empty.
        let expected = self.0.get(user).map_or("", |password| password.expose());
        if !secrets_are_equal(password.as_bytes(), expected.as_bytes()) {
            return Err(Cause::told("Authentication failed: Invalid username or password").of_user(user));
        }
        Cause::check_authorization_id(authorization_id, user)?;
        Ok(Principal::user(user))
    }
}
