//! The ways to name a schema in a registry.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SchemaChoice {
    Id(u32),
    Guid(String),
    /// Without a version, it is the latest one.
    Subject {
        name: String,
        version: Option<u32>,
    },
}

impl fmt::Display for SchemaChoice {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaChoice::Id(id) => write!(out, "the schema {id}"),
            SchemaChoice::Guid(guid) => write!(out, "the schema {guid}"),
            SchemaChoice::Subject { name, version: None } => write!(out, "the subject {name}"),
            SchemaChoice::Subject { name, version: Some(version) } => write!(out, "version {version} of {name}"),
        }
    }
}
