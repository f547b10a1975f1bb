//! Requests that many tests send on the way to what they test.

pub mod produce;
pub mod topics;
