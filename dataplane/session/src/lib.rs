//! The conversation with clients: requests in, responses out, in order.
//!
//! `dataplane/core` hands over events of the network, answers of other cores, of helper threads and of the control
//! plane, and time. It carries away what `Sessions::outputs` has. The crate knows neither logs nor devices. Invariants:
//! a connection's responses leave in the order of its requests. Only a Produce is evaluated beside another unanswered
//! Produce. A client that does not read keeps little memory. Invalid bytes end one connection. Start with
//! `sessions.rs`, which names the components. Tests: beside the code, and `tests/` on a simulated network.
#![forbid(unsafe_code)]

mod admission;
mod affinity;
mod api;
mod arriving_batch;
mod client_view;
mod connection;
mod connections;
mod context;
mod direct_path;
mod direct_produce;
mod end_reason;
mod entry_queue;
mod errors;
mod fetch_request;
mod fetch_response;
mod fetch_session;
mod fetch_session_cache;
mod forwarded_requests;
mod frame_assembler;
mod helper_tasks;
pub mod limits;
mod link_credit;
mod moving_connection;
mod outputs;
mod partition_request;
mod paused_connections;
mod pending_fetch;
mod pending_requests;
mod produce;
mod recent_topics;
mod request;
mod response;
mod response_queue;
pub mod route;
mod sessions;
#[cfg(test)]
mod test_streams;
mod transactional_batches;
mod unavailable_response;
mod view_requests;

pub use admission::Gate;
pub use arriving_batch::ArrivingBatch;
pub use context::{NodeFacts, Turn};
pub use end_reason::EndReason;
pub use errors::produce_error_code;
pub use fetch_session_cache::FetchSessionCounts;
pub use forwarded_requests::{core_of_forward, first_id_of};
pub use moving_connection::MovingConnection;
pub use outputs::{AnsweredRequest, HelperJob, SessionOutputs};
pub use sessions::Sessions;
pub use wire::ErrorCode;
