//! The options for local schemas, which `produce` and `consume` share.

use clap::ValueHint;
use schemas::{RecordPart, SchemaFailure, SchemaFile, SchemaFraming};
use std::path::PathBuf;
use terminal::{CommandError, CommandResult};

pub(super) const NAME_A_REGISTRY: &str = "add --schema-registry URL, or set POLLUX_SCHEMA_REGISTRY";

#[derive(clap::Args, Debug)]
pub(super) struct SchemaFileArgs {
    /// The schema of the values, in a file that ends with .avsc, .proto or .json
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    value_schema: Option<PathBuf>,
    /// The same for the keys
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    key_schema: Option<PathBuf>,
    /// A file that such a schema imports or refers to. It may be repeated
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    schema_reference: Vec<PathBuf>,
    /// The Protobuf message of the values, if it is not the first one in its schema
    #[arg(long, value_name = "NAME")]
    value_message: Option<String>,
    /// The same for the keys
    #[arg(long, value_name = "NAME")]
    key_message: Option<String>,
    /// Whether the records of a schema file have a schema id
    #[arg(long, value_name = "FRAMING")]
    pub framing: Option<SchemaFraming>,
}

impl SchemaFileArgs {
    pub fn message(&self, part: RecordPart) -> Option<&str> {
        of_part(part, &self.key_message, &self.value_message).as_deref()
    }

    pub fn read(&self, part: RecordPart) -> CommandResult<Option<SchemaFile>> {
        let has_file = self.key_schema.is_some() || self.value_schema.is_some();
        if !has_file && (self.framing.is_some() || !self.schema_reference.is_empty()) {
            let text = "--framing and --schema-reference are for files; add --value-schema or --key-schema";
            return Err(CommandError::Usage(text.to_owned()));
        }
        let path = of_part(part, &self.key_schema, &self.value_schema).as_deref();
        path.map(|path| SchemaFile::read(path, &self.schema_reference, self.message(part))).transpose().map_err(failed)
    }
}

pub(super) fn of_part<T>(part: RecordPart, key: T, value: T) -> T {
    match part {
        RecordPart::Key => key,
        RecordPart::Value => value,
    }
}

pub(super) fn failed(error: SchemaFailure) -> CommandError {
    CommandError::Failed(error.to_string())
}

pub(super) fn usage(error: SchemaFailure) -> CommandError {
    CommandError::Usage(error.to_string())
}
