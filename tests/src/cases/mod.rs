//! The conformance cases. A case is a function that uses one broker and returns what a user saw. A case has no
//! expected values: the run compares the results of two brokers.

pub(crate) mod case;
mod coordinator_logs;
mod isolation;
pub mod known;
pub mod run;
mod telemetry;
pub(crate) mod telemetry_node;
pub mod tier;
pub(crate) mod traps;
mod traps_compaction;
mod traps_connections;
mod traps_first_batches;
pub(crate) mod traps_groups;
mod traps_large;
mod traps_nodes;
mod traps_retention;
mod traps_scale;
mod traps_stored_transactions;
mod traps_transactions;
mod verdict;

pub use case::{Case, CaseContext, KafkaCannotRun, Skip, skipped};

use crate::{cluster, commands, differential, tools, tools_edges, tools_transactions};
use std::collections::BTreeMap;
use wire::{ApiKey, VersionRange};

/// Returns all cases in the order in which they run. `advertised` lists the APIs of Pollux. Each API and version is a
/// case, and one without a script fails.
pub fn all(java: &[String], advertised: &BTreeMap<ApiKey, VersionRange>) -> Vec<Case> {
    // The longest case comes first, so that the others run beside it.
    let mut cases = vec![Case::new("raw/secured", differential::secured::run)];
    cases.extend(differential::scenarios::cases());
    cases.push(Case::new("raw/roles", cluster::roles::run));
    cases.push(Case::new("raw/telemetry", telemetry::requests));
    for name in java {
        let case = name.clone();
        cases.push(Case::new(format!("java/{name}"), move |context| {
            let address = context.address();
            context.java.borrow_mut().run(&case, address, &context.prefix)
        }));
    }
    cases.extend(tools::CASES.iter().map(|(name, run)| Case::new(*name, run)));
    cases.extend(tools_edges::CASES.iter().map(|(name, run)| Case::new(*name, run)));
    cases.extend(tools_transactions::CASES.iter().map(|(name, run)| Case::new(*name, run)));
    cases.extend(commands::cases());
    let traps = [
        traps::CASES,
        traps_compaction::CASES,
        traps_connections::CASES,
        traps_first_batches::CASES,
        traps_groups::CASES,
        traps_large::CASES,
        traps_retention::CASES,
        traps_nodes::CASES,
        traps_scale::CASES,
        traps_stored_transactions::CASES,
        traps_transactions::CASES,
    ];
    cases.extend(traps.concat().into_iter().map(|(name, run)| Case::new(name, run)));
    for (api, versions) in advertised {
        let (api, versions) = (*api, *versions);
        for version in versions.iter() {
            cases.push(Case::new(format!("raw/{api}/v{version}"), move |context| {
                differential::run(api, version, context.address(), &context.prefix, context.served)
            }));
        }
    }
    cases
}
