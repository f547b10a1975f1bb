//! Generates the Rust code of Kafka's messages from `../schema/*.schema`.
//!
//! Only `dataplane/wire/build.rs` and tests call it. The emitted code uses the traits and functions of `../codec`.
//! Invariants: if a schema passes `check`, its code compiles. Every error names the file and the line. Tests: beside
//! the code. `tests/compare_schemas.rs` compares `../schema` with the schema files in Apache Kafka's jars, field by
//! field, if KAFKA_LIBS names their folder.
#![forbid(unsafe_code)]

mod check;
mod emit;
pub mod notation;
mod parse;

pub use notation::{Field, FieldType, MessageSchema, Primitive, Schema, SchemaError, SchemaKind, Struct, Versions};

use std::path::Path;

/// Only Pollux has the fields with such tags. Kafka numbers its own from 0, and skips those that it does not know.
pub const POLLUX_TAGS_FROM: u32 = 10_000;

impl Schema {
    /// Reads and checks all `*.schema` files of a folder.
    pub fn load(folder: &Path) -> Result<Schema, SchemaError> {
        let unreadable = |e: std::io::Error| SchemaError {
            file: folder.display().to_string(),
            line: 0,
            reason: format!("cannot be read: {e}"),
        };
        let mut paths = Vec::new();
        for entry in std::fs::read_dir(folder).map_err(unreadable)? {
            let path = entry.map_err(unreadable)?.path();
            if path.extension().is_some_and(|e| e == "schema") {
                paths.push(path);
            }
        }
        paths.sort();
        let mut files = Vec::new();
        for path in paths {
            let name = path.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
            files.push((name, std::fs::read_to_string(&path).map_err(unreadable)?));
        }
        Schema::from_texts(files.iter().map(|(name, text)| (name.as_str(), text.as_str())))
    }

    /// Like `load`, from pairs of file name and text.
    pub fn from_texts<'a>(files: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Schema, SchemaError> {
        let mut messages = Vec::new();
        for (name, text) in files {
            messages.extend(parse::parse(name, text)?);
        }
        let schema = Schema { messages };
        check::check(&schema)?;
        Ok(schema)
    }

    /// The Rust source of every message and of the lists of messages.
    pub fn emit(&self) -> String {
        emit::emit(self)
    }
}
