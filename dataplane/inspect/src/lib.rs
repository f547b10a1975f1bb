//! Shows an operator the connections and frames of a node's ports, of which `ss` and `tcpdump` see nothing.
//!
//! `pollux connections` and `pollux capture` use `InspectionClient`. It talks to an `InspectionServer`, whose threads
//! run in the data plane beside the data cores. Each core has a `ConnectionLister`, and a `CaptureHook` around each of
//! its ports. Invariant: a core never waits for a tool and allocates nothing for it. It fills pages that the server has
//! lent, and without a page it drops frames or continues the list later. Tests: `tests/`.
#![forbid(unsafe_code)]

mod capture;
mod client;
mod listing;
mod order;
mod pcap;
mod protocol;
mod server;

pub use capture::CaptureHook;
pub use client::{CaptureTotals, InspectionClient, InspectionError};
pub use listing::{ConnectionLister, ListingPlace};
pub use pcap::SNAP_LENGTH_MAX;
pub use protocol::{CaptureOptions, ConnectionFilter, ConnectionRow};
pub use server::{InspectionServer, InspectionSocket};
