//! The files of the quorum: their formats, and the code that creates, loads and changes them.

pub(crate) mod batch_reader;
pub(crate) mod disk;
pub(crate) mod format;
pub(crate) mod load;
pub(crate) mod memory_directory;
pub(crate) mod metadata_directory;
pub(crate) mod snapshot_file;
pub(crate) mod space_reserve;
pub(crate) mod state_files;
pub(crate) mod stored_records;
