//! The tier process: its sockets, and the client of the object store.
#![forbid(unsafe_code)]
