//! Plays the seeds of clusters. A preset turns a seed into a scenario with features. Each feature brings a `Part`, and
//! one function takes all parts through the phases of a run.

mod campaign;
mod mistakes;
mod parts;
mod preset;
mod run;

pub use campaign::{Campaign, play_seeds};
pub use mistakes::{MISTAKES, MistakeSearch};
pub use preset::Preset;
pub use run::{ClusterOutcome, run_cluster_seed, without_panic};
