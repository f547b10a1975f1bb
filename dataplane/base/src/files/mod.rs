//! The names of devices, and the locks, modes and errors of files.

pub mod device_name;
pub mod directory_lock;
pub mod file_error;
pub mod private_files;
