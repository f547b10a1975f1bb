//! Compares tiered storage. All scenarios share one node of each broker, and most of them play at the same time.

use super::known::KnownDifferences;
use super::run::{Detail, Summary, report};
use super::verdict::BrokerResult;
use crate::differential::scenarios::{TierSetup, play_tiered};
use crate::differential::tier::metadata_topic;
use crate::node::secured_run::texts_of;
use crate::node::tier_directory::TierDirectory;
use crate::node::{BrokerOptions, BrokerProcess, NODE_PATIENCE};
use crate::raw::RawConnection;
use crate::{Result, differential, raw_share, transactional, wait};
use serde_json::Value;
use std::net::SocketAddr;
use std::time::Instant;

/// The case that decodes what the scenarios have left in `__remote_log_metadata`.
const RECORDS: &str = "tier/records";
/// The cases of a stage play at the same time. Quotas need a broker that has neither copied nor read.
const STAGES: [&[&str]; 4] = [
    &["tier/quotas"],
    &[
        "tier/settings",
        "tier/list-offsets",
        "tier/fetch",
        "tier/transactions",
        "tier/copy-lag",
        "tier/retention",
        "tier/deletion",
        "tier/disabling",
        "tier/faults",
        "tier/share",
    ],
    &["tier/timeouts"],
    &[RECORDS],
];
const SETTINGS: [(&str, &str); 3] = [
    // A busy machine must not turn an answer into an empty one.
    ("remote.fetch.max.wait.ms", "10000"),
    // One segment exceeds a quota of one byte a second for almost a minute.
    ("remote.log.manager.copy.quota.window.size.seconds", "5"),
    ("remote.log.manager.fetch.quota.window.size.seconds", "5"),
];

/// A broker with a store of its own. It is killed at the end, because a clean stop would wait for a stalled read.
pub struct TieredBroker {
    process: Box<dyn BrokerProcess>,
    directory: TierDirectory,
}

impl TieredBroker {
    /// `own` are settings of Pollux.
    pub fn start(
        own: &[String],
        start: impl FnOnce(&BrokerOptions) -> Result<Box<dyn BrokerProcess>>,
    ) -> Result<TieredBroker> {
        let directory = TierDirectory::new()?;
        let settings = [differential::broker_settings(), directory.broker_settings(), texts_of(&SETTINGS)];
        let settings = settings.into_iter().flatten().collect();
        let process = start(&BrokerOptions { settings, own: own.to_vec(), ..BrokerOptions::default() })?;
        let mut raw = RawConnection::new(process.address());
        transactional::wait_for_coordinators(&mut raw)?;
        raw_share::wait_for_coordinators(&mut raw)?;
        Ok(TieredBroker { process, directory })
    }
}

pub fn names() -> Vec<&'static str> {
    STAGES.concat()
}

pub fn run(brokers: &[TieredBroker], chosen: &[&str], known: &KnownDifferences, detail: Detail) -> Result<Summary> {
    let pids = || brokers.iter().map(|broker| broker.process.pids()).collect::<Result<Vec<_>>>();
    let pids_before = pids()?;
    let mut summary = Summary::default();
    for stage in STAGES {
        let start = Instant::now();
        std::thread::scope(|scope| {
            let mut running = Vec::new();
            for name in stage.iter().filter(|name| chosen.contains(name)) {
                let threads = brokers.iter().map(|TieredBroker { process, directory }| {
                    let broker = process.name().to_owned();
                    let address = process.address();
                    scope.spawn(move || BrokerResult { result: play(name, &broker, address, directory), broker })
                });
                running.push((name, threads.collect::<Vec<_>>()));
            }
            for (name, threads) in running {
                let results: Vec<_> =
                    threads.into_iter().map(|thread| thread.join().expect("no case panics")).collect();
                summary.add(name, report(name, &results, known, detail, start));
            }
        });
    }
    if pids()? != pids_before {
        let logs: Vec<_> = brokers.iter().map(|broker| broker.process.log_tail()).collect();
        return Err(format!("a process of a node has ended:\n{}", logs.join("\n")).into());
    }
    Ok(summary)
}

fn play(name: &str, broker: &str, address: SocketAddr, directory: &TierDirectory) -> Result<Value> {
    if name == RECORDS {
        let decode = || metadata_topic::decoded_by_kafka(&mut RawConnection::new(address));
        let decoded = wait::until_success("the records of all segments", NODE_PATIENCE, decode)?;
        let is_empty = decoded.as_object().is_none_or(serde_json::Map::is_empty);
        return if is_empty { Err("no other case has copied a segment".into()) } else { Ok(decoded) };
    }
    let nodes = &[address][..];
    let kafka_nodes = if broker == "kafka" { nodes } else { &[] };
    play_tiered(&format!("{name}.txt"), TierSetup { directory, nodes, kafka_nodes, roles: [1, 1] })
}
