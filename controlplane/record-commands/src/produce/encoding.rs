//! The options that ask for encoding, and the encoders that they choose.

use crate::json_lines::{Content, ParsedRecord};
use crate::schema_files::{NAME_A_REGISTRY, SchemaFileArgs, failed, of_part, usage};
use bytes::Bytes;
use client::Properties;
use client::records::{Header, NewRecord};
use schemas::{RecordPart, RegistryOptions, SchemaChoice, SchemaEncoder, SchemaFailure, SchemaFraming, SchemaRegistry};
use terminal::{CommandError, CommandResult};

#[derive(clap::Args, Debug)]
#[command(next_help_heading = "Avro, Protobuf and JSON Schema")]
pub(super) struct EncodingArgs {
    /// Each value is JSON. Send it in the latest schema of the subject TOPIC-value in the registry
    #[arg(long)]
    encode: bool,
    /// The same for the keys and the subject TOPIC-key
    #[arg(long)]
    encode_keys: bool,
    /// Encode the values in the latest schema of this subject
    #[arg(long, value_name = "NAME", conflicts_with_all = ["value_schema", "value_schema_id"])]
    value_subject: Option<String>,
    /// The same for the keys
    #[arg(long, value_name = "NAME", conflicts_with_all = ["key_schema", "key_schema_id"])]
    key_subject: Option<String>,
    /// Encode the values in the schema with this id. With --value-schema, no registry is asked
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u32).range(1..=i32::MAX.into()))]
    value_schema_id: Option<u32>,
    /// The same for the keys
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u32).range(1..=i32::MAX.into()))]
    key_schema_id: Option<u32>,
    #[command(flatten)]
    files: SchemaFileArgs,
    #[command(flatten)]
    registry: RegistryOptions,
}

pub(super) struct Encoders {
    key: Option<SchemaEncoder>,
    value: Option<SchemaEncoder>,
    /// For the schemas that JSON lines name. A mistake in a variable matters only when a line needs the registry.
    registry: Result<Option<SchemaRegistry>, SchemaFailure>,
    is_registry_typed: bool,
}

impl EncodingArgs {
    /// `is_json` says whether the input is JSON lines, which can name their schemas themselves.
    pub fn encoders(&self, topic: &str, is_json: bool, properties: &Properties) -> CommandResult<Encoders> {
        let is_registry_typed = self.registry.is_typed();
        let registry = self.registry.open(properties);
        if let (Err(error), true) = (&registry, is_registry_typed) {
            return Err(usage(error.clone()));
        }
        let mut encoders = Encoders { key: None, value: None, registry, is_registry_typed };
        encoders.key = self.encoder(RecordPart::Key, topic, self.encode_keys, &encoders)?;
        let is_implied = is_registry_typed && !is_json && encoders.key.is_none();
        encoders.value = self.encoder(RecordPart::Value, topic, self.encode || is_implied, &encoders)?;
        Ok(encoders)
    }

    fn encoder(
        &self,
        part: RecordPart,
        topic: &str,
        is_wanted: bool,
        encoders: &Encoders,
    ) -> CommandResult<Option<SchemaEncoder>> {
        let name = part.name();
        let id = of_part(part, self.key_schema_id, self.value_schema_id);
        if let Some(file) = self.files.read(part)? {
            if id.is_some() == (self.files.framing == Some(SchemaFraming::Bare)) {
                let text = format!("--{name}-schema needs either --{name}-schema-id ID or --framing bare");
                return Err(CommandError::Usage(text));
            }
            return SchemaEncoder::of_file(&file, id).map(Some).map_err(failed);
        }
        let message = self.files.message(part);
        let choice = match (id, of_part(part, &self.key_subject, &self.value_subject)) {
            (Some(id), _) => SchemaChoice::Id(id),
            (None, Some(subject)) => SchemaChoice::Subject { name: subject.clone(), version: None },
            _ if is_wanted || message.is_some() => {
                SchemaChoice::Subject { name: format!("{topic}-{name}"), version: None }
            }
            _ => return Ok(None),
        };
        let registry = encoders.registry(&choice.to_string()).map_err(CommandError::Usage)?;
        SchemaEncoder::of_registry(registry, &choice, message).map(Some).map_err(failed)
    }
}

impl Encoders {
    pub fn encodes_values(&self) -> bool {
        self.value.is_some()
    }

    pub fn encode(&self, parsed: ParsedRecord) -> Result<NewRecord, String> {
        let ParsedRecord { mut record, key, value } = parsed;
        record.key = self.encode_part(RecordPart::Key, record.key, key, &mut record.headers)?;
        record.value = self.encode_part(RecordPart::Value, record.value, value, &mut record.headers)?;
        Ok(record)
    }

    fn encode_part(
        &self,
        part: RecordPart,
        text: Option<Bytes>,
        content: Content,
        headers: &mut Vec<Header>,
    ) -> Result<Option<Bytes>, String> {
        let Some(text) = text else { return Ok(None) };
        let name = part.name();
        let encoded = match (of_part(part, &self.key, &self.value), content) {
            (_, Content::Bytes) => return Ok(Some(text)),
            (Some(encoder), _) => encoder.encode(part, &text, headers),
            (None, Content::Decoded(label)) if label.id.is_none() && label.guid.is_none() => {
                return Err(format!("its {name} comes from a schema file; add --{name}-schema FILE --framing bare"));
            }
            // The values may go to another registry, in which the id of the key means something else.
            (None, Content::Decoded(_)) if part == RecordPart::Key && self.value.is_some() => {
                return Err("its key has a schema too; add --encode-keys, --key-subject or --key-schema-id".to_owned());
            }
            (None, Content::Decoded(label)) => {
                let encoder = SchemaEncoder::of_label(self.registry(&format!("its {name}_schema"))?, &label);
                encoder.map_err(|error| error.to_string())?.encode(part, &text, headers)
            }
            (None, Content::Json) if self.is_registry_typed && part == RecordPart::Value && self.key.is_none() => {
                return Err("it has no value_schema; add --encode, or remove --schema-registry".to_owned());
            }
            (None, Content::Json | Content::Text) => return Ok(Some(text)),
        };
        encoded.map(|bytes| Some(bytes.into())).map_err(|error| format!("cannot encode the {name}: {error}"))
    }

    fn registry(&self, purpose: &str) -> Result<&SchemaRegistry, String> {
        let registry = self.registry.as_ref().map_err(SchemaFailure::to_string)?;
        registry.as_ref().ok_or_else(|| format!("{purpose} needs a registry; {NAME_A_REGISTRY}"))
    }
}
