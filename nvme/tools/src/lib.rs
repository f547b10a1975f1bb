//! The tools for a stopped node: check, repair, dump, export and import.
//!
//! `controlplane/pollux` calls them. Only `repair` with `accept_loss` and `import` change the namespace. `check` tries
//! the next opening with the code of `nvme/log`, and keeps all writes in memory. Invariant: the next start finds what
//! `check` predicts. Tests: `tests/check.rs` damages namespaces in every way and opens them afterwards,
//! `tests/files.rs` runs the tools on real files, `tests/cleaned.rs` on compacted logs, and `tests/import.rs` interrupts
//! imports.
#![forbid(unsafe_code)]

mod access;
mod checking;
mod contents;
mod error;
mod layout;
mod repairing;
mod report;

pub use access::inspect::{Inspection, inspect};
pub use access::source::{BlockSource, DeviceSource, expect_devices};
pub use checking::check::{BytesRead, CheckOptions, check_namespace, check_source};
pub use checking::ownership::{BlockKind, StoredBlock, stored_blocks};
pub use contents::dump::{DumpTarget, DumpTargetError, dump};
pub use contents::dump_line::DumpLine;
pub use contents::export::{TransferSummary, export, export_all};
pub use contents::import::{import, import_device};
pub use error::{BlockReadError, ToolError};
pub use layout::stored_topics::{StoredTopics, log_end, stored_topics};
pub use nvme_log::OpenError;
pub use repairing::repair::{RepairOptions, RepairPlan, plan_repair, repair, repair_device};
pub use report::{
    CheckReport, CheckStatus, Finding, GivenUpOffsets, LaneReport, Loss, Prediction, RepairReport, Severity,
    SuspectPartition,
};
