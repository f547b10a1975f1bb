//! The integration tests of `dataplane/settings`. They are one executable, because linking several takes longer.

mod as_kafka;
mod cluster;
mod compare;
mod data_directory;
mod drives;
mod golden;
mod groups;
mod security;
mod sources;
mod tier;
