//! The conformance cases. A case is a function that uses one broker and returns what a user saw. A case has no
//! expected values: the run compares the results of two brokers.

pub mod answers;
pub(crate) mod case;
mod isolation;
pub mod known;
pub mod run;
pub mod stand;
mod telemetry;
pub(crate) mod telemetry_node;
pub mod tier;
pub(crate) mod traps;
mod verdict;

pub use case::{Case, CaseContext, KafkaCannotRun, Skip, skipped};

use crate::{cluster, commands, differential, tools, tools_edges, tools_transactions};
use base::SortedMap;
use wire::{ApiKey, VersionRange};

const JAVA: &str = "conformance/java";
const SECURED: [&str; 2] = ["src/differential/secured", "conformance/security"];
const SCENARIOS: [&str; 4] =
    ["src/differential/scenarios", "conformance/groups", "conformance/share", "conformance/tier/without-tiering.txt"];
const SCRIPTS: [&str; 3] =
    ["src/differential/scripts", "src/differential/malformed.rs", "conformance/security/open.txt"];
const TELEMETRY: [&str; 3] = ["src/cases/telemetry.rs", "src/cases/telemetry_node.rs", "conformance/telemetry"];

/// Returns all cases in the order in which they run. `advertised` lists the APIs of Pollux. Each API and version is a
/// case, and one without a script fails.
pub fn all(java: &[String], advertised: &SortedMap<ApiKey, VersionRange>) -> Vec<Case> {
    // The longest case comes first, so that the others run beside it.
    let mut cases = vec![Case::new("raw/secured", differential::secured::run).defined_in(&SECURED)];
    cases.extend(differential::scenarios::cases().map(|case| case.defined_in(&SCENARIOS)));
    cases.push(Case::new("raw/roles", cluster::roles::run));
    cases.push(Case::new("raw/telemetry", telemetry::requests).defined_in(&TELEMETRY));
    for name in java {
        let case = name.clone();
        let case = Case::new(format!("java/{name}"), move |context| {
            let address = context.address();
            context.java.borrow_mut().run(&case, address, &context.prefix)
        });
        cases.push(case.defined_in(&[JAVA]));
    }
    let tools = [
        (tools::CASES, "src/tools.rs"),
        (tools_edges::CASES, "src/tools_edges.rs"),
        (tools_transactions::CASES, "src/tools_transactions.rs"),
    ];
    for (list, file) in tools {
        cases.extend(list.iter().map(|(name, run)| Case::new(*name, run).defined_in(&[file])));
    }
    cases.extend(commands::cases());
    cases.extend(traps::cases());
    for (api, versions) in advertised {
        let (api, versions) = (*api, *versions);
        for version in versions.iter() {
            let case = Case::new(format!("raw/{api}/v{version}"), move |context| {
                differential::run(api, version, context.address(), &context.prefix, context.served)
            });
            cases.push(case.defined_in(&[&SCRIPTS[..], &SCENARIOS].concat()));
        }
    }
    cases
}
