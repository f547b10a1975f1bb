//! What a configuration that bypasses the kernel demands of the host, and which configuration fits the host.

mod cards;
mod checks;
pub mod configure;
pub mod container;
mod dma;
mod files;
mod finding;
mod layout;
mod namespaces;
pub mod open_files;
#[cfg(test)]
mod tests;

pub use checks::{budgets_on, check_host, device_obstacles, start_refusal};
pub use files::HostFiles;
pub use finding::HostFinding;
