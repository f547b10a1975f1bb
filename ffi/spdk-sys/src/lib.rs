//! Pollux's binding of SPDK's NVMe driver. It takes the place of the crate spdk-rs, which is in no registry.
//!
//! `c/pollux_spdk.h` declares all that Pollux asks of SPDK. The feature `spdk` builds `c/shim.c`, which implements the
//! header with SPDK. The feature `spdk-fake` adds `fake`, which implements it in memory. Without a feature,
//! `Spdk::start` fails. This crate has no policy: `nvme/device/src/spdk` decides. Invariants: a controller outlives its
//! queue pairs, and no tag is used twice at a time. Tests: `tests/` for the bindings, and `nvme/device/tests`.
#![deny(unsafe_op_in_unsafe_fn)]

/// Calls a function of the header in the shim or in the fake. Both get the same arguments, so the compiler checks that
/// the fake agrees with the header.
macro_rules! call {
    ($spdk:expr, $function:ident($($argument:expr),*)) => {
        match $spdk.library() {
            #[cfg(feature = "spdk-fake")]
            crate::environment::Library::Fake => crate::fake::functions::$function($($argument),*),
            _ if cfg!(feature = "spdk") => crate::bindings::$function($($argument),*),
            _ => unreachable!("`Spdk::start` fails without the shim"),
        }
    };
}

#[allow(non_camel_case_types)]
#[rustfmt::skip]
mod bindings;
mod controller;
mod environment;
#[cfg(feature = "spdk-fake")]
pub mod fake;
mod queue_pair;
mod spelling;

pub use bindings::{px_completion as NvmeCompletion, px_health as NvmeHealth, px_identity as NvmeIdentity};
pub use controller::{AdminEvents, ConnectOptions, NvmeController};
pub use environment::{Spdk, SpdkError};
pub use queue_pair::{NvmeCommand, QueuePair};
