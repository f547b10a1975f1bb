//! What the executable itself does for security: checks before a start, the first users, the audit log's files, and
//! command lines without secrets.

mod audit_files;
pub mod audit_log;
pub mod checks;
pub mod hidden_arguments;
pub mod initial_users;
pub mod kerberos_file;
pub mod listeners;
