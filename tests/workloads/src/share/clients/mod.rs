//! The producers and the share consumers.

mod connection;
mod consumer;
mod fetcher;
mod hand;
mod member;
mod producer;
mod session;
mod transactor;

pub use consumer::Consumer;
pub use producer::Producer;
pub use transactor::Transactor;
