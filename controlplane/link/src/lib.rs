//! The messages between the control plane and the data plane of one node, and their framing on the Unix socket.
//!
//! `dataplane/core` (core 0) and `controlplane/node` are the two ends. Requests of clients travel as opaque bytes.
//! Invariants: each side first sends its `Hello` with the protocol version. An image names its cluster, epoch and
//! metadata offset, and the data plane deletes no partition because an image lacks it (controlplane/README.md rule 2).
//! Tests: in `frame.rs`, and the fuzz targets `link_up` and `link_down`.
#![forbid(unsafe_code)]

mod assignments;
mod drives;
pub mod frame;
mod isr;
mod repair;
mod security;
mod share;
mod tier;
mod to_control_plane;
mod to_dataplane;
mod topic_usage;
mod transactions;
mod view;
mod vitals;

pub use assignments::*;
pub use drives::*;
pub use frame::{Framer, LinkFrameError};
pub use isr::*;
pub use repair::*;
pub use security::{ScramCredential, SecurityChange, ViewAcl, ViewToken};
pub use share::*;
pub use tier::*;
pub use to_control_plane::*;
pub use to_dataplane::*;
pub use topic_usage::*;
pub use transactions::*;
pub use view::*;
pub use vitals::Vitals;

/// Both ends must have the same version. Raise it with every change of a message.
pub const PROTOCOL_VERSION: u16 = 15;

/// Largest message in bytes.
pub const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// A longer request body, answer or slice of records takes several messages of this many bytes, so that other messages
/// can go between them. A core copies this much in about 20 us.
pub const PART_BYTES: usize = 128 << 10;

/// Credit of the data plane: the bytes of forwarded requests that the control plane has not answered yet. The data
/// cores share it. A core without credit stops reading from the sockets whose requests need some.
pub const FORWARD_CREDIT_BYTES: usize = 16 << 20;

/// Credit that each forwarded request takes in addition to its own bytes, for its connection's names and its answer.
pub const FORWARD_OVERHEAD_BYTES: usize = 512;

/// While the control plane has more unread bytes than this, the data plane drops messages that it need not send. For
/// example, a client asks again for a topic that was not created.
pub const LINK_BACKLOG_BYTES_MAX: usize = 1 << 20;

/// A request with a longer body is *large*: the data plane announces it, and sends the body in parts when the control
/// plane asks for it.
pub const WHOLE_REQUEST_BYTES_MAX: usize = PART_BYTES;

/// Bytes of large requests that the data plane keeps for the control plane. The data cores share them. The control
/// plane asks for as many at a time. A single large request may exceed this limit, up to `socket.request.max.bytes`.
pub const LARGE_REQUESTS_BYTES_MAX: usize = 64 << 20;

const _: () = {
    assert!(FORWARD_CREDIT_BYTES > WHOLE_REQUEST_BYTES_MAX + FORWARD_OVERHEAD_BYTES);
    assert!(2 * PART_BYTES <= MESSAGE_BYTES_MAX, "a part and its envelope fit into one message");
};

/// Items of an image or delta in one message. Core 0 handles a message in one turn of its loop.
pub const IMAGE_ITEMS_MAX: usize = 64;
