//! Opens and reads a namespace that no node is using.

pub(crate) mod inspect;
pub(crate) mod overlay;
pub(crate) mod session;
pub(crate) mod source;
pub(crate) mod trial;
