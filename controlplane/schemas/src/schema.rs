//! A parsed schema of any format.

use crate::documents::{Document, Documents, SchemaFormat};
use crate::error::{Result, SchemaError};
use crate::formats::{AvroSchema, JsonSchema, ProtobufSchema, compact_json, isolated};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Which schema a key or a value has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SchemaLabel {
    pub format: SchemaFormat,
    /// A bare record has neither an id nor a GUID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    /// The full name of the record or the message, or the title of a JSON Schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

pub(crate) enum Schema {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    Json(Box<JsonSchema>),
}

/// A schema from the files that the user names.
#[derive(Clone)]
pub struct SchemaFile {
    pub(crate) schema: Arc<Schema>,
    /// Those of the message that the user has named.
    pub(crate) indexes: Option<Vec<usize>>,
}

impl Schema {
    pub fn parse(format: SchemaFormat, documents: Documents) -> Result<Schema> {
        isolated(|| match format {
            SchemaFormat::Avro => AvroSchema::parse(&documents).map(Schema::Avro),
            SchemaFormat::Protobuf => ProtobufSchema::parse(&documents).map(Schema::Protobuf),
            SchemaFormat::Json => JsonSchema::parse(documents).map(|schema| Schema::Json(Box::new(schema))),
        })
    }

    pub fn format(&self) -> SchemaFormat {
        match self {
            Schema::Avro(_) => SchemaFormat::Avro,
            Schema::Protobuf(_) => SchemaFormat::Protobuf,
            Schema::Json(_) => SchemaFormat::Json,
        }
    }

    /// The indexes of a message of Protobuf. Without a name, it is the first one. Other formats have no indexes.
    pub fn indexes(&self, message: Option<&str>) -> Result<Vec<usize>> {
        match (self, message) {
            (Schema::Protobuf(schema), _) => schema.indexes(message),
            (_, None) => Ok(Vec::new()),
            (_, Some(name)) => {
                Err(SchemaError::new(format!("only a schema of Protobuf has messages; do not name {name}")))
            }
        }
    }

    /// The label has no id yet.
    pub fn label(&self, indexes: &[usize]) -> Result<SchemaLabel> {
        let name = match self {
            Schema::Avro(schema) => schema.name(),
            Schema::Protobuf(schema) => Some(schema.message(indexes)?.full_name().to_owned()),
            Schema::Json(schema) => schema.title(),
        };
        Ok(SchemaLabel { format: self.format(), id: None, guid: None, name })
    }

    pub fn decode(&self, indexes: &[usize], data: &[u8]) -> Result<String> {
        match self {
            Schema::Avro(schema) => schema.decode(data),
            Schema::Protobuf(schema) => schema.decode(indexes, data),
            Schema::Json(_) => compact_json(data),
        }
    }

    /// Finds the mistakes in a schema that matter only for `encode`.
    pub fn ensure_encodes(&self) -> Result<()> {
        if let Schema::Json(schema) = self { schema.ensure_valid() } else { Ok(()) }
    }

    pub fn encode(&self, indexes: &[usize], text: &[u8]) -> Result<Vec<u8>> {
        let is_string = match self {
            Schema::Avro(schema) => schema.is_string(),
            Schema::Protobuf(_) => false,
            Schema::Json(schema) => schema.is_string(),
        };
        let json = match str::from_utf8(text) {
            Ok(plain) if is_string && !plain.starts_with('"') => {
                compact_json(serde_json::Value::from(plain).to_string().as_bytes())?
            }
            _ => compact_json(text)?,
        };
        match self {
            Schema::Avro(schema) => schema.encode(&json),
            Schema::Protobuf(schema) => schema.encode(indexes, &json),
            Schema::Json(schema) => schema.validate(&json).map(|()| json.into_bytes()),
        }
    }
}

impl SchemaFile {
    /// `references` are the files with what the schema imports or refers to. `message` chooses a message of Protobuf.
    pub fn read(path: &Path, references: &[PathBuf], message: Option<&str>) -> Result<SchemaFile> {
        let root = read_document(path)?;
        let format = format_of(path, &root)?;
        let mut documents = Documents::new(root)?;
        for reference in references.iter().filter(|reference| *reference != path) {
            let document = read_document(reference)?;
            // The key and the value share one list, and may differ in their formats.
            if format_of(reference, &document)? == format {
                documents.add(document).map_err(|error| error.within(path.to_string_lossy()))?;
            }
        }
        let schema = Schema::parse(format, documents)?;
        let indexes = message.map(|name| schema.indexes(Some(name))).transpose()?;
        Ok(SchemaFile { schema: Arc::new(schema), indexes })
    }

    pub(crate) fn chosen_indexes(&self) -> Result<Vec<usize>> {
        self.indexes.clone().map_or_else(|| self.schema.indexes(None), Ok)
    }
}

fn read_document(path: &Path) -> Result<Document> {
    let text = settings::read_settings_file("reading the schema", path).map_err(SchemaError::new)?;
    Ok(Document { name: path.to_string_lossy().into_owned(), text })
}

fn format_of(path: &Path, document: &Document) -> Result<SchemaFormat> {
    match path.extension().unwrap_or_default().to_string_lossy().to_lowercase().as_str() {
        "avsc" => Ok(SchemaFormat::Avro),
        "proto" => Ok(SchemaFormat::Protobuf),
        "json" => {
            // No JSON Schema is a list, or has one of these types.
            let json = document.json()?;
            let is_avro = json.is_array() || matches!(json["type"].as_str(), Some("record" | "enum" | "fixed"));
            Ok(if is_avro { SchemaFormat::Avro } else { SchemaFormat::Json })
        }
        _ => Err(SchemaError::new(format!(
            "the format of {} is unknown; let its name end with .avsc, .proto or .json",
            document.name
        ))),
    }
}
