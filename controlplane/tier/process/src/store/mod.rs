//! The object stores behind `Bucket`.

pub(crate) mod backend;
mod client;
mod cloud;
mod directory;
pub(crate) mod errors;
mod http;
mod lane;
mod listing;
mod multipart;
pub(crate) mod opening;
mod staged_file;
