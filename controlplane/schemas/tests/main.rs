//! The tests of `controlplane/schemas`: one executable, which links faster than several.

mod avro;
mod common;
mod json;
mod limits;
mod mock_registry;
mod protobuf;
mod registry;
