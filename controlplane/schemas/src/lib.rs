//! Turns records in Avro, Protobuf and JSON into JSON text and back (controlplane/pollux/docs/commands.md).
//!
//! A `SchemaDecoder` and a `SchemaEncoder` take their schemas from a `SchemaRegistry` or a `SchemaFile`. Threads may
//! share all of them. A call blocks while it asks the registry. Invariants: the crate opens only the URLs and files that
//! its caller names, and none that a record or a schema names. No error shows a password or a token. `limits` bounds
//! the work that a record or a schema can cause. Tests: `tests/`, a fuzz target, and the conformance case `app/schemas`.
#![forbid(unsafe_code)]

mod decoder;
mod documents;
mod encoder;
mod error;
mod formats;
mod framing;
mod limits;
mod registry;
mod schema;

pub use decoder::{DecodedData, SchemaDecoder};
pub use documents::SchemaFormat;
pub use encoder::SchemaEncoder;
pub use error::SchemaFailure;
pub use framing::{RecordPart, SchemaFraming};
pub use registry::{RegistryOptions, SchemaChoice, SchemaRegistry};
pub use schema::{SchemaFile, SchemaLabel};
