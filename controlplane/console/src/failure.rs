//! Why a request has failed, as the pages learn it.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use client::{ClientError, ErrorKind};
use std::fmt::Display;

/// Each has a sentence for the user.
#[derive(Debug)]
pub(crate) enum Failure {
    Invalid(String),
    LoginRequired(String),
    LoginFailed(String),
    Forbidden(String),
    /// The operator has switched this off, so no right would help.
    Disabled(String),
    NotFound(String),
    Timeout(String),
    TooLarge(String),
    Busy(String),
    Internal(String),
    Cluster(String),
}

impl Failure {
    /// Turns a message in the style of the commands into one for the pages.
    pub fn sentence(message: impl Display) -> String {
        let mut text = format!("{message}.");
        if let Some(first) = text.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        text
    }

    pub fn invalid(message: impl Display) -> Failure {
        Failure::Invalid(Failure::sentence(message))
    }

    pub fn followed_by(mut self, sentence: &str) -> Failure {
        let (.., text) = self.parts();
        *text = format!("{text} {sentence}");
        self
    }

    pub fn into_message(mut self) -> String {
        std::mem::take(self.parts().2)
    }

    fn parts(&mut self) -> (StatusCode, &'static str, &mut String) {
        match self {
            Failure::Invalid(text) => (StatusCode::BAD_REQUEST, "invalid", text),
            Failure::LoginRequired(text) => (StatusCode::UNAUTHORIZED, "login_required", text),
            Failure::LoginFailed(text) => (StatusCode::UNAUTHORIZED, "login_failed", text),
            Failure::Forbidden(text) => (StatusCode::FORBIDDEN, "forbidden", text),
            Failure::Disabled(text) => (StatusCode::FORBIDDEN, "disabled", text),
            Failure::NotFound(text) => (StatusCode::NOT_FOUND, "not_found", text),
            Failure::Timeout(text) => (StatusCode::REQUEST_TIMEOUT, "timeout", text),
            Failure::TooLarge(text) => (StatusCode::PAYLOAD_TOO_LARGE, "too_large", text),
            Failure::Busy(text) => (StatusCode::TOO_MANY_REQUESTS, "busy", text),
            Failure::Internal(text) => (StatusCode::INTERNAL_SERVER_ERROR, "internal", text),
            Failure::Cluster(text) => (StatusCode::BAD_GATEWAY, "cluster", text),
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        let text = Failure::sentence(&error);
        match error.kind() {
            ErrorKind::Login => Failure::LoginFailed(text),
            ErrorKind::Denied => Failure::Forbidden(text),
            ErrorKind::NotFound => Failure::NotFound(text),
            ErrorKind::Usage | ErrorKind::Refused if !error.is_retriable() => Failure::Invalid(text),
            _ => Failure::Cluster(text),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(mut self) -> Response {
        let (status, error, message) = self.parts();
        (status, Json(serde_json::json!({ "error": error, "message": message }))).into_response()
    }
}
