//! Downloads, verifies and caches the objects of segments. No byte leaves this module before it is verified.

mod cache;
mod chunk;
mod downloads;
mod error;
mod index;
mod run;
mod seek;
mod view;
mod walk;

pub(crate) use cache::Rank;
pub(crate) use downloads::Store;
pub use error::SegmentError;
pub(crate) use error::{Result, unless_damaged};
pub(crate) use run::Run;
pub(crate) use seek::{load_verified, seek_offset, seek_time};
pub(crate) use view::SegmentView;
pub(crate) use walk::{BatchWalk, Place};
