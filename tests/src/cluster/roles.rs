//! The conformance case `raw/roles`: two brokers, and a separate controller with other settings. The scenarios are in
//! `tests/conformance/roles`.

use super::as_broker::QUICK_FOLLOWERS;
use crate::Result;
use crate::cases::case::{CaseContext, KafkaCannotRun};
use crate::differential::mask;
use crate::differential::scenarios::play_on_nodes;
use harness::cluster::{Cluster, ClusterOptions, NodePlan, Product, Quorum, Roles};
use serde_json::{Map, Value};
use std::ops::RangeInclusive;

const CONTROLLER: i32 = 3;
const CONTROLLER_SETTINGS: [&str; 7] = [
    "num.partitions=4",
    "default.replication.factor=2",
    "message.max.bytes=2000000",
    "delete.topic.enable=false",
    "group.consumer.max.session.timeout.ms=90000",
    "log.cleaner.min.compaction.lag.ms=5000",
    // The scenarios expect certain leader epochs, so a busy machine must not cause an election.
    "broker.session.timeout.ms=60000",
];
const SCENARIOS: [&str; 3] = ["followers", "defaults", "controller"];
/// The levels of `metadata.version` at which a broker of Pollux joins, and the name of the first.
const LEVELS: RangeInclusive<i16> = 21..=33;
const OLDEST_RELEASE: &str = "3.9-IV0";

pub(crate) fn run(context: &mut CaseContext<'_>) -> Result<Value> {
    let product = if context.broker.name() == "kafka" { Product::Kafka } else { Product::Pollux };
    if product == Product::Kafka && !context.long {
        return Err(KafkaCannotRun("its three nodes start only with --long".to_owned()).into());
    }
    let mut answers = Map::new();
    let cluster = start(product, None)?;
    for name in SCENARIOS {
        answers.insert(name.to_owned(), play(&cluster, name, name, &Map::new())?);
    }
    drop(cluster);
    if context.long {
        let cluster = start(product, Some(OLDEST_RELEASE))?;
        for level in LEVELS {
            let name = format!("level-{level}");
            let variables = [("$level", level), ("$lower", level - 1)];
            let variables = variables.into_iter().map(|(name, value)| (name.to_owned(), value.into())).collect();
            answers.insert(name.clone(), play(&cluster, "levels", &name, &variables)?);
        }
    }
    Ok(answers.into())
}

/// `release` names an older `metadata.version` to begin with.
fn start(product: Product, release: Option<&str>) -> Result<Cluster> {
    let settings = QUICK_FOLLOWERS.into_iter().chain(["size=512MiB"]).map(str::to_owned).collect();
    let mut cluster = Cluster::empty(&ClusterOptions { settings, ..ClusterOptions::of(product) })?;
    let mut controller = NodePlan::new(CONTROLLER, product, Roles::Controller, Quorum::Standalone);
    controller.settings = CONTROLLER_SETTINGS.map(str::to_owned).into();
    if let Some(release) = release {
        // Only Kafka's tool formats with an older level.
        cluster.configure(&NodePlan { product: Product::Kafka, ..controller.clone() })?;
        let member = cluster.member(CONTROLLER);
        if product == Product::Pollux {
            member.add_setting(&format!("log.dirs={}", member.data().join("controlplane").display()))?;
        }
        member.format(&["--standalone".to_owned(), format!("--release-version={release}")])?;
        cluster.configure(&controller)?;
    } else {
        cluster.add(&controller)?;
    }
    for id in 1..CONTROLLER {
        cluster.add(&NodePlan::new(id, product, Roles::Broker, Quorum::Joining))?;
        cluster.member(id).remove_setting("default.replication.factor")?;
    }
    cluster.member(2).add_setting("num.partitions=1")?;
    cluster.recover()?;
    Ok(cluster)
}

/// The names of the scenario's topics begin with `prefix`.
fn play(cluster: &Cluster, scenario: &str, prefix: &str, variables: &Map<String, Value>) -> Result<Value> {
    let nodes: Vec<_> = cluster.members.iter().map(|member| member.controller.unwrap_or(member.address)).collect();
    let mut answers = play_on_nodes(&format!("roles/{scenario}.txt"), &nodes, format!("{prefix}-"), variables)?;
    cluster.ensure_no_crash()?;
    mask::hide_fields(&mut answers, &["Message", "UserPort"]);
    mask::apply(&mut answers);
    Ok(answers)
}
