//! The object stores behind `Bucket`.

pub(crate) mod backend;
mod client;
mod cloud;
mod directory;
mod dns;
mod errors;
mod lane;
mod multipart;
pub(crate) mod opening;
mod staged_file;
