//! The three formats. Each parses its schemas, and translates between its data and JSON.

mod avro;
mod isolation;
mod json_schema;
mod json_text;
mod protobuf;

pub use avro::AvroSchema;
pub use isolation::isolated;
pub use json_schema::JsonSchema;
pub use json_text::compact_json;
pub use protobuf::ProtobufSchema;
