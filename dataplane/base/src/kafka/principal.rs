//! Who a client is.

use std::fmt;
use std::sync::Arc;

/// Kafka's KafkaPrincipal: a type and a name, written as in `User:alice`. A clone is cheap.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Principal {
    text: Arc<str>,
    is_token_authenticated: bool,
}

impl Principal {
    /// A client that has not authenticated.
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    pub fn user(name: &str) -> Principal {
        Principal::new("User", name)
    }

    pub fn new(kind: &str, name: &str) -> Principal {
        Principal { text: format!("{kind}:{name}").into(), is_token_authenticated: false }
    }

    /// Reads `Type:name`. `None` if the text has no colon.
    pub fn parse(text: &str) -> Option<Principal> {
        text.contains(':').then(|| Principal { text: text.into(), is_token_authenticated: false })
    }

    /// Says whether the client has logged in with a delegation token of this principal.
    pub fn with_token_authenticated(self, is_token_authenticated: bool) -> Principal {
        Principal { is_token_authenticated, ..self }
    }

    pub fn is_token_authenticated(&self) -> bool {
        self.is_token_authenticated
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    pub fn kind(&self) -> &str {
        self.halves().0
    }

    pub fn name(&self) -> &str {
        self.halves().1
    }

    fn halves(&self) -> (&str, &str) {
        self.text.split_once(':').expect("each constructor ensures the colon")
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
