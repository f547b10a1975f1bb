//! Clients and servers of this crate log in at each other, without a socket between them.

mod common;
mod configuration;
mod oauth;
mod passwords;
mod provider;
