//! The conversation with clients: requests in, responses out, in order.
//!
//! `dataplane/core` hands over events of the network, answers of other cores, of helper threads and of the control
//! plane, and time. It carries away what `Sessions::outputs` has. The crate knows neither logs nor devices. Invariants:
//! a connection's responses leave in the order of its requests. Only a Produce is evaluated beside another unanswered
//! Produce. A client that does not read keeps little memory. Invalid bytes end one connection. Start with
//! `sessions.rs`, which names the components. Tests: beside the code, and `tests/` on a simulated network.
#![forbid(unsafe_code)]

mod api;
mod cluster;
mod connection;
mod context;
mod fetch;
mod forward;
mod guard;
pub mod limits;
mod login;
mod outputs;
mod produce;
mod request;
pub mod route;
mod sessions;
mod share;
#[cfg(test)]
mod test_streams;

pub use connection::admission::Gate;
pub use connection::end_reason::EndReason;
pub use connection::moving_connection::MovingConnection;
pub use context::{NodeFacts, Turn};
pub use fetch::fetch_session_cache::FetchSessionCounts;
pub use forward::forwarded_requests::{core_of_forward, first_id_of};
pub use guard::meters::ThrottleCounts;
pub use login::LoginCounts;
pub use login::job_queue::KERBEROS_JOB;
pub use outputs::{AnsweredRequest, HelperJob, SessionOutputs};
pub use produce::arriving_batch::ArrivingBatch;
pub use produce::sampling::{ProduceStages, SampledProduce};
pub use request::errors::{of_list_offsets as list_offsets_error_code, produce_error_code};
pub use sessions::Sessions;
pub use share::ShareSessionCounts;
pub use share::notes::ShareSessionNote;
pub use wire::ErrorCode;
