//! Rights and quotas of clients.

mod node;
mod quotas;
mod rights;
