//! How a process finds another one by its host name. dataplane/NETWORK.md#dns has the rules.
//!
//! Followers, the control plane, the tier process, the commands and `perf` call this crate. `Resolver` takes a lock and
//! starts threads, so a data core calls it only through a helper thread. Invariants: a name has at most one lookup at a
//! time. A name that has had addresses keeps them until a lookup finds others. Tests: beside the code.
#![forbid(unsafe_code)]

mod attempts;
mod identity;
mod known_name;
mod resolver;
pub mod tunnel;

pub use attempts::{DialError, attempt_time, dial};
pub use identity::{ExpectedBroker, PeerSuspicion, WRONG_PEER};
pub use known_name::{FRESH_ANSWER_WAIT, KnownName};
pub use resolver::{FIRST_ANSWER_WAIT, Resolver, ip_literal};
