//! Asks one address of a registry for a schema and all its references.

use super::choice::SchemaChoice;
use super::http::{Endpoint, Failure};
use crate::documents::{Document, Documents, SchemaFormat};
use crate::error::SchemaFailure;
use crate::limits::{NAME_BYTES_MAX, REFERENCES_MAX, REGISTRY_TIMEOUT};
use crate::schema::Schema;
use serde::Deserialize;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

#[derive(Clone)]
pub(crate) struct Found {
    pub schema: Arc<Schema>,
    /// The registry tells it for a subject.
    pub id: Option<u32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Answer {
    schema: String,
    /// It is missing for Avro.
    schema_type: Option<String>,
    id: Option<u32>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    /// -1 stands for the latest one.
    version: i64,
}

/// Also returns the size of the texts.
pub fn fetch(endpoint: &Endpoint, choice: &SchemaChoice) -> Result<(Found, usize), Failure> {
    let deadline = Instant::now() + REGISTRY_TIMEOUT;
    let root = ask(endpoint, choice, deadline)?;
    let format = match root.schema_type.as_deref() {
        None | Some("AVRO") => SchemaFormat::Avro,
        Some("PROTOBUF") => SchemaFormat::Protobuf,
        Some("JSON") => SchemaFormat::Json,
        Some(other) => Err(SchemaFailure::new(format!("{choice} has the unknown type {other}")))?,
    };
    let too_large = |error: SchemaFailure| error.within(choice.to_string());
    let mut documents = Documents::new(Document { name: choice.to_string(), text: root.schema }).map_err(too_large)?;
    let mut wanted = VecDeque::from(root.references.unwrap_or_default());
    while let Some(Reference { name, subject, version }) = wanted.pop_front() {
        // Each name is fetched once, so a cycle ends.
        if documents.named(&name).is_none() {
            let reference = SchemaChoice::Subject { name: subject, version: version.try_into().ok() };
            let answer = ask(endpoint, &reference, deadline)?;
            documents.add(Document { name, text: answer.schema }).map_err(too_large)?;
            wanted.extend(answer.references.unwrap_or_default().into_iter().take(REFERENCES_MAX + 1));
        }
    }
    let bytes = documents.size();
    Ok((Found { schema: Arc::new(Schema::parse(format, documents)?), id: root.id }, bytes))
}

fn ask(endpoint: &Endpoint, choice: &SchemaChoice, deadline: Instant) -> Result<Answer, Failure> {
    let path = match choice {
        SchemaChoice::Id(id) => format!("schemas/ids/{id}"),
        SchemaChoice::Guid(guid) => format!("schemas/guids/{}", path_segment(guid)?),
        SchemaChoice::Subject { name, version } => {
            let version = version.map_or("latest".to_owned(), |version| version.to_string());
            format!("subjects/{}/versions/{version}", path_segment(name)?)
        }
    };
    let body = endpoint.get(&path, choice, deadline)?;
    // The parser's message could quote the answer, which may repeat the credentials.
    let wrong = |_| SchemaFailure::new(format!("the answer of {endpoint} for {choice} is no schema; check the URL"));
    serde_json::from_slice(&body).map_err(wrong).map_err(Failure::Broken)
}

/// A schema names the subjects of its references, and must not lead to any other path.
fn path_segment(name: &str) -> Result<String, SchemaFailure> {
    if name.len() > NAME_BYTES_MAX {
        return Err(SchemaFailure::new(format!("a subject may have at most {NAME_BYTES_MAX} bytes")));
    }
    if matches!(name, "" | "." | "..") {
        return Err(SchemaFailure::new(format!("{name:?} is no valid subject")));
    }
    Ok(form_urlencoded::byte_serialize(name.as_bytes()).collect::<String>().replace('+', "%20"))
}
