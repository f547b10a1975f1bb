//! The bounds on records, schemas and registries. The manual's page on schemas lists them.

use crate::error::SchemaFailure;
use std::time::Duration;

/// The levels of objects and lists in the JSON of a record.
pub const DEPTH_MAX: usize = 64;
/// The levels of messages in a record of Protobuf, as in Google's parsers. A level of a `Struct` takes three.
pub const MESSAGE_DEPTH_MAX: usize = 100;
/// The size of a record as JSON.
pub const JSON_BYTES_MAX: usize = 64 << 20;
/// The memory for the fields of one record between its bytes and its JSON.
pub const MEMORY_MAX: usize = 128 << 20;
/// The digits of a decimal in Avro. Printing takes a time that grows with their square.
pub const DECIMAL_DIGITS_MAX: usize = 1000;
/// The length of a subject, and of a name in Avro or Protobuf. The libraries copy a name for each type or field inside of it.
pub const NAME_BYTES_MAX: usize = 1024;

/// The size of a schema together with all that it refers to.
pub const SCHEMA_BYTES_MAX: usize = 4 << 20;
/// The other schemas that a schema needs, directly or not.
pub const REFERENCES_MAX: usize = 200;
/// The keywords `$ref` in a JSON Schema. The validator recurses for each.
pub const JSON_REFS_MAX: usize = 10_000;
/// The paths of all values in a JSON Schema together. The library keeps that of each subschema.
pub const JSON_PATH_BYTES_MAX: usize = 64 << 20;
/// The patterns in a JSON Schema.
pub const JSON_PATTERNS_MAX: usize = 1000;
/// The subschemas that the validation of a record may visit: a base, and more for each byte of the record.
pub const VALIDATION_STEPS_BASE: usize = 100_000;
pub const VALIDATION_STEPS_PER_BYTE: usize = 32;

/// The size of one response of a registry. It holds a schema as a string of JSON.
pub const RESPONSE_BYTES_MAX: usize = 2 * SCHEMA_BYTES_MAX;
/// The time in which one address of a registry must deliver a schema and its references.
pub const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);
/// For so long, a failed request is not repeated.
pub const FAILURE_TIME: Duration = Duration::from_secs(30);
/// The cache starts anew when it has so many schemas and failures, or schemas with so much text.
pub const CACHE_ENTRIES_MAX: usize = 10_000;
pub const CACHE_BYTES_MAX: usize = 32 << 20;

pub fn too_deep() -> SchemaFailure {
    SchemaFailure::new(format!("it is nested more deeply than the limit of {DEPTH_MAX} levels"))
}

pub fn too_much_json() -> SchemaFailure {
    SchemaFailure::new(format!("its JSON exceeds the limit of {} MiB", JSON_BYTES_MAX >> 20))
}

pub fn too_much_memory() -> SchemaFailure {
    SchemaFailure::new(format!("its fields would exceed the limit of {} MiB of memory", MEMORY_MAX >> 20))
}

pub fn too_large_schema() -> SchemaFailure {
    let size = SCHEMA_BYTES_MAX >> 20;
    SchemaFailure::new(format!("with its references, it exceeds the limit of {size} MiB or {REFERENCES_MAX} schemas"))
}
