//! What a handler gets, and what it returns.

use crate::access::session::Session;
use crate::failure::Failure;
use crate::schema_sources::SchemaSources;
use axum::extract::Query;
use axum::http::Uri;
use serde::Deserialize;
use serde::de::DeserializeOwned;

pub(crate) type Answer = Result<serde_json::Value, Failure>;

/// What the operator has named beside the cluster. No request can add to it.
pub(crate) struct Sources {
    pub metrics: Vec<String>,
    pub schemas: SchemaSources,
}

pub(crate) struct Call<'a> {
    pub uri: &'a Uri,
    pub body: &'a [u8],
    pub session: &'a Session,
    pub sources: &'a Sources,
}

impl Call<'_> {
    pub fn query<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        Query::try_from_uri(self.uri).map(|query| query.0).map_err(|error| Failure::Invalid(error.body_text()))
    }

    /// The topic or the group that the query names.
    pub fn name(&self) -> Result<String, Failure> {
        #[derive(Deserialize)]
        struct Named {
            name: String,
        }
        Ok(self.query::<Named>()?.name)
    }
}

pub(crate) fn parse_json<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(body).map_err(|error| Failure::Invalid(format!("The request is malformed: {error}.")))
}

/// JavaScript rounds numbers above 2^53, so offsets travel as text.
pub(super) fn exact(number: Option<i64>) -> Option<String> {
    number.map(|number| number.to_string())
}
