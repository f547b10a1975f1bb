//! Decides which segments are copied and deleted, and keeps the state of `__remote_log_metadata`.
#![forbid(unsafe_code)]
