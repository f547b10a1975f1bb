//! A trap is a behaviour of Kafka that clients depend on, and that a broker easily gets wrong.

mod compaction;
mod connections;
mod coordinator_logs;
mod drives;
mod first_batches;
pub(crate) mod groups;
mod large;
mod nodes;
pub(crate) mod records;
mod retention;
mod scale;
mod stored_transactions;
mod transactions;

use super::case::Case;

pub(super) fn cases() -> impl Iterator<Item = Case> {
    let files = [
        (records::CASES, "src/cases/traps/records.rs"),
        (compaction::CASES, "src/cases/traps/compaction.rs"),
        (connections::CASES, "src/cases/traps/connections.rs"),
        (drives::CASES, "src/cases/traps/drives.rs"),
        (first_batches::CASES, "src/cases/traps/first_batches.rs"),
        (groups::CASES, "src/cases/traps/groups.rs"),
        (large::CASES, "src/cases/traps/large.rs"),
        (retention::CASES, "src/cases/traps/retention.rs"),
        (nodes::CASES, "src/cases/traps/nodes.rs"),
        (scale::CASES, "src/cases/traps/scale.rs"),
        (stored_transactions::CASES, "src/cases/traps/stored_transactions.rs"),
        (transactions::CASES, "src/cases/traps/transactions.rs"),
    ];
    files
        .into_iter()
        .flat_map(|(list, file)| list.iter().map(move |(name, run)| Case::new(*name, run).defined_in(&[file])))
}
