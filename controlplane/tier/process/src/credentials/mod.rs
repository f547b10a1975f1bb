//! Finds the credentials for a cloud's store.

mod file;
pub(crate) mod login;
pub(crate) mod sources;
#[cfg(test)]
mod tests;
