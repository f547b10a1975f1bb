//! The tools for a stopped node: check, repair, dump, export and import.
//!
//! `controlplane/pollux` calls them. Only `repair` with `accept_loss` and `import` change the namespace. `check` tries
//! the next opening with the code of `nvme/log`, and keeps all writes in memory. Invariant: the next start finds what
//! `check` predicts. Tests: `tests/check.rs` damages namespaces in every way and opens them afterwards,
//! `tests/files.rs` runs the tools on real files, `tests/cleaned.rs` on compacted logs, and `tests/import.rs` interrupts
//! imports.
#![forbid(unsafe_code)]

mod batch_stream;
mod check;
mod checkpoint_image;
mod copies;
mod dump;
mod dump_line;
mod error;
mod export;
mod image;
mod import;
mod inspect;
mod journal_walk;
mod log_part;
mod new_index;
mod overlay;
mod ownership;
mod page_substitutes;
mod partition_check;
mod repair;
mod report;
mod session;
mod source;
mod stored_topics;
mod trial;
mod unreadable;

pub use check::{BytesRead, CheckOptions, check_namespace, check_source};
pub use dump::{DumpTarget, DumpTargetError, dump};
pub use dump_line::DumpLine;
pub use error::{BlockReadError, ToolError};
pub use export::{TransferSummary, export, export_all};
pub use import::{import, import_device};
pub use inspect::{Inspection, inspect};
pub use nvme_log::OpenError;
pub use ownership::{BlockKind, StoredBlock, stored_blocks};
pub use repair::{RepairOptions, RepairPlan, plan_repair, repair, repair_device};
pub use report::{
    CheckReport, CheckStatus, Finding, GivenUpOffsets, LaneReport, Loss, Prediction, RepairReport, Severity,
    SuspectPartition,
};
pub use source::{BlockSource, DeviceSource};
pub use stored_topics::{StoredTopics, stored_topics};
