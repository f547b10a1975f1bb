//! HTTP: connections, the guard that each request passes, and the routes.

mod assets;
pub(crate) mod connections;
mod cookie;
mod download;
pub(crate) mod guard;
pub(crate) mod identity;
pub(crate) mod routes;
mod visit;
