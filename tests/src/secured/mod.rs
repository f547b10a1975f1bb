//! Uses one node with many listeners through real clients and tools. Each principal may use only the topics that begin
//! with its name, so a record that comes back also shows that the node knows who has sent it.

mod guards;
mod kerberos;
mod libraries;
mod login;
mod program;
mod secured_node;
mod tools;

pub use kerberos::run_with_kerberos;
pub use program::run;
