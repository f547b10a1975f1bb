//! Cases in which real applications use transactions. Their sources are in `tests/conformance/applications`.
//!
//! Each case computes the result that it expects, so a run against one broker proves as much as a comparison.

mod campaign;
mod connect;
mod copier;
mod instance;
mod libraries;
mod records;
mod streams;

use crate::cases::Case;

/// Returns the cases, the longest first.
pub fn cases() -> Vec<Case> {
    vec![
        Case::new("app/streams", streams::count_and_join),
        Case::new("app/copier/group", |context| copier::copy(context, copier::Assignment::ByGroup)),
        Case::new("app/connect", connect::file_to_file),
        Case::new("app/copier/assigned", |context| copier::copy(context, copier::Assignment::Fixed)),
        Case::new("app/python", libraries::python),
        Case::new("app/go", libraries::go),
    ]
}
