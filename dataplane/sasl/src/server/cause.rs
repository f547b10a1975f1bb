//! Why a mechanism refuses a client, and how much of that the client learns.

use crate::error::printable;

pub(crate) struct Cause {
    /// For the operator.
    pub reason: String,
    /// Kafka's message for the client, if that says more than "invalid credentials".
    pub message: Option<String>,
    pub user: Option<String>,
}

impl Cause {
    /// The client learns the reason.
    pub fn told(message: impl Into<String>) -> Cause {
        let message = message.into();
        Cause { reason: printable(&message), message: Some(message), user: None }
    }

    pub fn hidden(reason: impl Into<String>) -> Cause {
        Cause { reason: reason.into(), message: None, user: None }
    }

    pub fn of_user(self, user: &str) -> Cause {
        Cause { user: Some(printable(user)), ..self }
    }

    /// Nobody may act as another user.
    pub fn check_authorization_id(id: &str, user: &str) -> Result<(), Cause> {
        const MESSAGE: &str =
            "Authentication failed: Client requested an authorization id that is different from username";
        if id.is_empty() || id == user { Ok(()) } else { Err(Cause::told(MESSAGE).of_user(user)) }
    }
}
