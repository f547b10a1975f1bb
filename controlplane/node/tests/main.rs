//! The integration tests of `controlplane/node`: one executable, which links faster than several.

mod balancing;
mod chaos;
mod cluster;
mod common;
mod controller_listener;
mod custody;
mod dead_letters;
mod group_protocols;
mod groups;
mod joining;
mod large;
mod life;
mod log;
mod readiness;
mod reference;
mod requests;
mod security;
mod settings;
mod stopping;
mod tier;
mod voters;
