//! The options that ask for decoding, and the decoders that they choose.

use crate::json_lines::{DecodedPart, DecodedRecord};
use crate::schema_files::{NAME_A_REGISTRY, SchemaFileArgs, usage};
use client::Properties;
use client::records::Record;
use schemas::{RecordPart, RegistryOptions, SchemaDecoder};
use terminal::{CommandError, CommandResult};

#[derive(clap::Args, Debug)]
#[command(next_help_heading = "Avro, Protobuf and JSON Schema")]
pub(super) struct DecodingArgs {
    /// Print keys and values as JSON, with their schemas from the registry. --schema-registry implies it
    #[arg(long)]
    decode: bool,
    #[command(flatten)]
    files: SchemaFileArgs,
    #[command(flatten)]
    registry: RegistryOptions,
}

pub(super) struct Decoders {
    key: Option<SchemaDecoder>,
    value: Option<SchemaDecoder>,
}

impl DecodingArgs {
    pub fn decoders(&self, properties: &Properties) -> CommandResult<Decoders> {
        let mut of_registry = None;
        if self.decode || self.registry.is_typed() {
            let missing = || CommandError::Usage(format!("--decode needs a registry; {NAME_A_REGISTRY}"));
            let registry = self.registry.open(properties).map_err(usage)?.ok_or_else(missing)?;
            of_registry = Some(SchemaDecoder::of_registry(registry));
        }
        let decoder = |part: RecordPart| match self.files.read(part)? {
            Some(file) => Ok(Some(SchemaDecoder::of_file(file, self.files.framing))),
            None if self.files.message(part).is_some() => Err(CommandError::Usage(format!(
                "--{0}-message needs --{0}-schema; with a registry, each record names its message",
                part.name()
            ))),
            None => Ok(of_registry.clone()),
        };
        Ok(Decoders { key: decoder(RecordPart::Key)?, value: decoder(RecordPart::Value)? })
    }
}

impl Decoders {
    /// It waits for the registry if a schema is not in the cache.
    pub fn decode(&self, record: &Record) -> DecodedRecord {
        let decode = |decoder: &Option<SchemaDecoder>, part, bytes: Option<&[u8]>| -> DecodedPart {
            decoder.as_ref()?.decode(part, bytes?, &record.headers).transpose()
        };
        DecodedRecord {
            key: decode(&self.key, RecordPart::Key, record.key.as_deref()),
            value: decode(&self.value, RecordPart::Value, record.value.as_deref()),
        }
    }
}
