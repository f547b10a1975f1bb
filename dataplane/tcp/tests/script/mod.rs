//! Plays the packet scripts in `../scripts` against our stack and against Linux. `../scripts/README.md` has the
//! language.

mod link;
#[cfg(target_os = "linux")]
mod linux;
mod ours;
mod peer;
mod player;
mod subject;
mod text;
mod wire;
