//! The tests of `dataplane/tcp`, in one executable, because linking each takes longer than running it.

mod exhaustion;
mod joining;
mod script;
mod transfer;
