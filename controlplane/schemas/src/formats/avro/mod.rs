//! Avro. The library reads and writes the binary encoding, and `to_json` and `from_json` translate its values.

mod from_json;
mod logical;
mod parsing;
mod to_json;
mod types;

use super::isolation::with_stack_for;
use super::json_text::{json_value, write_json};
use crate::documents::Documents;
use crate::error::{Result, SchemaFailure};
use crate::limits::{too_deep, too_much_memory};
use apache_avro::Schema;
use apache_avro::error::Details;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{Names, ResolvedSchema};
use apache_avro::writer::datum::GenericDatumWriter;
use serde::Serialize;
use std::collections::HashMap;
use std::error::Error;
use std::io;

pub struct AvroSchema {
    /// Each comes after those that it needs.
    references: Vec<Schema>,
    root: Schema,
    names: Names,
    /// How deeply the library can recurse for a record.
    levels: usize,
}

impl AvroSchema {
    pub(crate) fn parse(documents: &Documents) -> Result<AvroSchema> {
        let (references, root) = parsing::parse(documents)?;
        let mut schema = AvroSchema { references, root, names: Names::new(), levels: 0 };
        let resolved = schema.resolved().map_err(|error| error.within(&documents.root.name))?;
        let names = resolved.get_names().iter().map(|(name, named)| (name.clone(), (*named).clone())).collect();
        schema.names = names;
        schema.levels = types::levels(&schema.names, &schema.root, &mut HashMap::new());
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

    pub fn decode(&self, data: &[u8]) -> Result<String> {
        with_stack_for(self.levels, || self.read(data))
    }

    pub fn encode(&self, json: &str) -> Result<Vec<u8>> {
        with_stack_for(self.levels, || self.write(json))
    }

    fn read(&self, mut data: &[u8]) -> Result<String> {
        let reader = GenericDatumReader::builder(&self.root).resolved_writer_schemata(self.resolved()?).build();
        let value = reader.and_then(|reader| reader.read_value(&mut data)).map_err(explain)?;
        if !data.is_empty() {
            return Err(SchemaFailure::new(format!("it has bytes after its last field ({})", data.len())));
        }
        write_json(|out| to_json::Shown::new(&self.names, &self.root, &value).serialize(out))
    }

    fn write(&self, json: &str) -> Result<Vec<u8>> {
        let value = from_json::convert(&self.names, &self.root, &json_value(json)?)?;
        let writer = GenericDatumWriter::builder(&self.root).resolved_schemata(self.resolved()?).validate(false);
        writer.build().and_then(|writer| writer.write_value_to_vec(value)).map_err(explain)
    }
}

fn explain(error: apache_avro::Error) -> SchemaFailure {
    let cause = error.details().source().and_then(|cause| cause.downcast_ref::<io::Error>());
    match error.details() {
        Details::MemoryAllocation { .. } | Details::IntegerOverflow => too_much_memory(),
        Details::DecodeRecursionLimit { .. } => too_deep(),
        _ if cause.is_some_and(|cause| cause.kind() == io::ErrorKind::UnexpectedEof) => {
            SchemaFailure::new("it ends before its last field")
        }
        details => SchemaFailure::new(details),
    }
}
