//! The members. An `Instance` runs one `Member` after the other, and a `Protocol` keeps each in its group.

mod classic;
mod commits;
mod consumer;
mod heartbeats;
mod instance;
mod life;
mod member;
mod protocol;
mod streams;

pub use instance::Instance;
