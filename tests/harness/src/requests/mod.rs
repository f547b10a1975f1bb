//! Requests that many tests send on the way to what they test.

pub mod topics;
