//! Writes and reads records. The types here borrow a `Cluster` for each call, so they share its connections.

mod background;
mod member;
mod producer;
mod reader;
mod record;
#[cfg(test)]
mod tests;

pub use member::GroupMember;
pub use producer::{Producer, ProducerOptions, RecordDelivery, SendOutcome};
pub use reader::{Cursor, Jump, Reader, ReaderOptions};
pub use record::{Header, NewRecord, RECORD_BYTES_MAX, Record};
