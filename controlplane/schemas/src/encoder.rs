//! From JSON to the bytes of a key or a value.

use crate::documents::SchemaFormat;
use crate::error::{Result, SchemaError};
use crate::framing::{RecordPart, guid_bytes, id_bytes};
use crate::registry::{SchemaChoice, SchemaRegistry};
use crate::schema::{Schema, SchemaFile, SchemaLabel};
use client::records::Header;
use std::sync::Arc;

/// Writes one type of one schema.
#[derive(Clone)]
pub struct SchemaEncoder {
    schema: Arc<Schema>,
    indexes: Vec<usize>,
    /// What stands before the data.
    prefix: Vec<u8>,
    /// The value of the header that names the schema.
    header: Option<Vec<u8>>,
}

impl SchemaEncoder {
    /// `message` chooses a message of Protobuf. A schema that is chosen by its GUID is named in a header.
    pub fn of_registry(registry: &SchemaRegistry, choice: &SchemaChoice, message: Option<&str>) -> Result<Self> {
        let found = registry.find(choice)?;
        let indexes = found.schema.indexes(message).map_err(|error| error.within(choice.to_string()))?;
        let mut encoder = SchemaEncoder::bare(found.schema, indexes)?;
        match (choice, found.id) {
            (SchemaChoice::Guid(guid), _) => encoder.header = Some(guid_bytes(guid, &encoder.indexes)?),
            (&SchemaChoice::Id(id), _) | (_, Some(id)) => encoder.prefix = id_bytes(id, &encoder.indexes),
            (_, None) => return Err(SchemaError::new(format!("the registry gives no id for {choice}"))),
        }
        Ok(encoder)
    }

    /// Writes records like the one that a decoder has given this label.
    pub fn of_label(registry: &SchemaRegistry, label: &SchemaLabel) -> Result<SchemaEncoder> {
        let choice = label.id.map(SchemaChoice::Id).or_else(|| label.guid.clone().map(SchemaChoice::Guid));
        let choice = choice.ok_or_else(|| SchemaError::new("its schema has no id; name the file of the schema"))?;
        let message = label.name.as_deref().filter(|_| label.format == SchemaFormat::Protobuf);
        let encoder = SchemaEncoder::of_registry(registry, &choice, message)?;
        let found = encoder.schema.label(&encoder.indexes)?;
        if found.format != label.format || (label.name.is_some() && found.name != label.name) {
            return Err(SchemaError::new(format!("{choice} is another schema in this registry; name a subject")));
        }
        Ok(encoder)
    }

    /// Without `id`, the records are bare.
    pub fn of_file(file: &SchemaFile, id: Option<u32>) -> Result<SchemaEncoder> {
        let mut encoder = SchemaEncoder::bare(Arc::clone(&file.schema), file.chosen_indexes()?)?;
        encoder.prefix = id.map(|id| id_bytes(id, &encoder.indexes)).unwrap_or_default();
        Ok(encoder)
    }

    fn bare(schema: Arc<Schema>, indexes: Vec<usize>) -> Result<SchemaEncoder> {
        schema.ensure_encodes()?;
        Ok(SchemaEncoder { schema, indexes, prefix: Vec::new(), header: None })
    }

    /// `text` is JSON. If the whole schema is a string, the quotes may be missing. The call also sets or removes the
    /// header that names the schema of `part`, because a reader would believe an old one.
    pub fn encode(&self, part: RecordPart, text: &[u8], headers: &mut Vec<Header>) -> Result<Vec<u8>> {
        let data = self.schema.encode(&self.indexes, text)?;
        let name = part.header_name();
        let place = headers.iter().position(|header| header.key == name).unwrap_or(headers.len());
        headers.retain(|header| header.key != name);
        if let Some(value) = &self.header {
            headers.insert(place, Header { key: name.into(), value: Some(value.clone().into()) });
        }
        Ok([&self.prefix[..], &data].concat())
    }
}
