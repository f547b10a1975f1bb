//! A registry with Confluent's API, and the cache of its schemas.

mod choice;
mod fetching;
mod http;
mod lookup;
mod options;

pub use choice::SchemaChoice;
pub use lookup::SchemaRegistry;
pub use options::RegistryOptions;
