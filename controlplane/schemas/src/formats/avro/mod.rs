//! Avro. The library reads and writes the binary encoding, and `to_json` and `from_json` translate its values.

mod from_json;
mod logical;
mod parsing;
mod to_json;

use super::json_text::{json_value, write_json};
use crate::documents::Documents;
use crate::error::{Result, SchemaError};
use crate::limits::{too_deep, too_much_memory};
use apache_avro::Schema;
use apache_avro::error::Details;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{Names, ResolvedSchema};
use apache_avro::writer::datum::GenericDatumWriter;
use serde::Serialize;
use std::error::Error;
use std::io;

/// Under this attribute, a field keeps its default.
const DEFAULT: &str = "pollux.default";

pub struct AvroSchema {
    /// Each comes after those that it needs.
    references: Vec<Schema>,
    root: Schema,
    names: Names,
}

impl AvroSchema {
    pub(crate) fn parse(documents: &Documents) -> Result<AvroSchema> {
        let (references, root) = parsing::parse(documents)?;
        let mut schema = AvroSchema { references, root, names: Names::new() };
        let resolved = schema.resolved().map_err(|error| error.within(&documents.root.name))?;
        let names = resolved.get_names().iter().map(|(name, named)| (name.clone(), (*named).clone())).collect();
        schema.names = names;
        Ok(schema)
    }

    fn resolved(&self) -> Result<ResolvedSchema<'_>> {
        ResolvedSchema::new_with_schemata(self.references.iter().chain([&self.root]).collect()).map_err(explain)
    }

    pub fn name(&self) -> Option<String> {
        self.root.name().map(|name| name.fullname(None))
    }

    pub fn is_string(&self) -> bool {
        matches!(self.root, Schema::String)
    }

    pub fn decode(&self, mut data: &[u8]) -> Result<String> {
        let reader = GenericDatumReader::builder(&self.root).resolved_writer_schemata(self.resolved()?).build();
        let value = reader.and_then(|reader| reader.read_value(&mut data)).map_err(explain)?;
        if !data.is_empty() {
            return Err(SchemaError::new(format!("it has bytes after its last field ({})", data.len())));
        }
        write_json(|out| to_json::Shown::new(&self.names, &self.root, &value).serialize(out))
    }

    pub fn encode(&self, json: &str) -> Result<Vec<u8>> {
        let value = from_json::convert(&self.names, &self.root, &json_value(json)?)?;
        let writer = GenericDatumWriter::builder(&self.root).resolved_schemata(self.resolved()?).validate(false);
        writer.build().and_then(|writer| writer.write_value_to_vec(value)).map_err(explain)
    }
}

fn explain(error: apache_avro::Error) -> SchemaError {
    let cause = error.details().source().and_then(|cause| cause.downcast_ref::<io::Error>());
    match error.details() {
        Details::MemoryAllocation { .. } | Details::IntegerOverflow => too_much_memory(),
        Details::DecodeRecursionLimit { .. } => too_deep(),
        _ if cause.is_some_and(|cause| cause.kind() == io::ErrorKind::UnexpectedEof) => {
            SchemaError::new("it ends before its last field")
        }
        details => SchemaError::new(details),
    }
}

/// The definition of a type that `schema` only names.
fn definition<'a>(names: &'a Names, schema: &'a Schema) -> &'a Schema {
    if let Schema::Ref { name } = schema { names.get(name).unwrap_or(schema) } else { schema }
}

/// The name of a branch of a union in Avro's JSON encoding.
fn branch_name(schema: &Schema) -> String {
    let name = match schema {
        _ if let Some(name) = schema.name() => return name.fullname(None),
        Schema::Null => "null",
        Schema::Boolean => "boolean",
        Schema::Int | Schema::Date | Schema::TimeMillis => "int",
        Schema::Float => "float",
        Schema::Double => "double",
        Schema::Bytes | Schema::Decimal(_) => "bytes",
        Schema::String => "string",
        Schema::Array(_) => "array",
        Schema::Map(_) => "map",
        // The other logical types that `parsing` keeps are all times.
        _ => "long",
    };
    name.to_owned()
}

/// Whether the JSON of a value shows its branch, because the union has only one besides null.
fn is_plain_union(branches: &[Schema]) -> bool {
    branches.iter().filter(|branch| !matches!(branch, Schema::Null)).nth(1).is_none()
}
