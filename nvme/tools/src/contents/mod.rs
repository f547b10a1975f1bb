//! Prints, exports and imports what a namespace stores.

pub(crate) mod dump;
pub(crate) mod dump_line;
pub(crate) mod export;
pub(crate) mod import;
