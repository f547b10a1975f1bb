//! `pollux tier check` and `pollux tier restore`.
#![forbid(unsafe_code)]
