//! Reads the sources of a configuration: a file in TOML or Java's properties format, variables, and the command line.
//! Each source becomes a list of items. An item remembers its place, so that a message can name it.

pub(crate) mod bitnami;
pub(crate) mod command_line;
pub(crate) mod container;
pub(crate) mod environment;
pub(crate) mod file;
pub(crate) mod findings;
pub(crate) mod item;
pub(crate) mod java_properties;
pub(crate) mod keys;
pub(crate) mod placeholders;
pub(crate) mod size;
pub(crate) mod spelling;
pub(crate) mod text;
pub(crate) mod tier_names;
pub(crate) mod toml_file;
pub(crate) mod written;
