//! Protobuf, with its standard mapping to JSON.

mod built_in;
mod files;
mod measure;

use super::isolation::with_stack_for;
use super::json_text::{without_place, write_json};
use crate::documents::Documents;
use crate::error::{Result, SchemaFailure};
use base::ColdSort;
use measure::measure;
use prost_reflect::prost::Message;
use prost_reflect::{Cardinality, DynamicMessage, MessageDescriptor, ReflectMessage, SerializeOptions, Value};
use serde_path_to_error::{Segment, Track};

/// The names are those in the schema, and a 0 is shown, so that a filter finds both.
const SHOWN: SerializeOptions = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);

pub struct ProtobufSchema {
    /// The messages of the root file, each with the indexes by which a record names it.
    messages: Vec<(Vec<usize>, MessageDescriptor)>,
}

impl ProtobufSchema {
    pub(crate) fn parse(documents: &Documents) -> Result<ProtobufSchema> {
        let mut messages = files::root_messages(documents)?;
        messages.cold_sort_by(|(a, _), (b, _)| a.cmp(b));
        Ok(ProtobufSchema { messages })
    }

    /// A name may lack its package, if it is unique without it.
    pub fn indexes(&self, name: Option<&str>) -> Result<Vec<usize>> {
        if self.messages.is_empty() {
            return Err(SchemaFailure::new("the schema defines no message; name the file that has one"));
        }
        let Some(name) = name else { return Ok(vec![0]) };
        let suffix = format!(".{name}");
        let exact = self.messages.iter().find(|(_, message)| message.full_name() == name);
        let similar: Vec<_> = self.messages.iter().filter(|(_, it)| it.full_name().ends_with(&suffix)).collect();
        match (exact, &similar[..]) {
            (Some((indexes, _)), _) | (None, &[(indexes, _)]) => Ok(indexes.clone()),
            _ => {
                let known: Vec<&str> = self.messages.iter().map(|(_, message)| message.full_name()).collect();
                Err(SchemaFailure::new(format!("{name} names no single message; choose one of {}", known.join(", "))))
            }
        }
    }

    pub fn message(&self, indexes: &[usize]) -> Result<&MessageDescriptor> {
        let found = self.messages.binary_search_by(|(known, _)| known[..].cmp(indexes));
        let found = found.map_err(|_| SchemaFailure::new(format!("the schema has no message at {indexes:?}")))?;
        Ok(&self.messages[found].1)
    }

    pub fn decode(&self, indexes: &[usize], data: &[u8]) -> Result<String> {
        let descriptor = self.message(indexes)?;
        with_stack_for(measure(descriptor, data)?, || {
            let message = DynamicMessage::decode(descriptor.clone(), data).map_err(SchemaFailure::new)?;
            write_json(|out| message.serialize_with_options(out, &SHOWN))
        })
    }

    pub fn encode(&self, indexes: &[usize], json: &str) -> Result<Vec<u8>> {
        let descriptor = self.message(indexes)?;
        // Each level of JSON has a bracket, and is up to three messages in a `Struct`.
        with_stack_for(3 * json.matches(['{', '[']).count(), || write(descriptor, json))
    }
}

fn write(descriptor: &MessageDescriptor, json: &str) -> Result<Vec<u8>> {
    let mut parser = serde_json::Deserializer::from_str(json);
    let mut track = Track::new();
    let tracked = serde_path_to_error::Deserializer::new(&mut parser, &mut track);
    let message = DynamicMessage::deserialize(descriptor.clone(), tracked)
        .map_err(|error| SchemaFailure::in_field(&path_of(track), without_place(&error)))?;
    if let Some(path) = missing_field(&message) {
        return Err(SchemaFailure::in_field(&path, "it is required, but missing"));
    }
    let data = message.encode_to_vec();
    measure(descriptor, &data)?;
    Ok(data)
}

fn path_of(track: Track) -> String {
    let step = |segment: &Segment| match segment {
        Segment::Seq { index } => format!("[{index}]"),
        Segment::Map { key } | Segment::Enum { variant: key } => format!(".{key}"),
        Segment::Unknown => String::new(),
    };
    track.path().iter().map(step).collect()
}

/// The path of a field that proto2 requires. The library would write a message without it, which Java cannot read.
fn missing_field(message: &DynamicMessage) -> Option<String> {
    let descriptor = message.descriptor();
    let mut required = descriptor.fields().filter(|field| field.cardinality() == Cardinality::Required);
    let missing = required.find(|field| !message.has_field(field)).map(|field| format!(".{}", field.name()));
    let inner = |value: &Value| missing_field(value.as_message()?);
    missing.or_else(|| {
        message.fields().find_map(|(field, value)| {
            let rest = match value {
                Value::List(items) => {
                    items.iter().enumerate().find_map(|(at, it)| Some(format!("[{at}]{}", inner(it)?)))
                }
                Value::Map(entries) => entries.values().find_map(inner),
                _ => inner(value),
            };
            Some(format!(".{}{}", field.name(), rest?))
        })
    })
}
