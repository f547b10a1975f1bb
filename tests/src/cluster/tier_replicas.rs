//! Moves tiered partitions between the brokers of a cluster that share a directory. With a broker of Apache Kafka, each
//! kind of broker reads, deletes and continues the segments of the other.

use super::as_broker::QUICK_FOLLOWERS;
use crate::differential::scenarios::{TierSetup, play_tiered, tiered_prefix};
use crate::differential::tier::metadata_topic::dump_log;
use crate::node::BrokerProcess;
use crate::node::tier_directory::TierDirectory;
use crate::raw::RawConnection;
use crate::{Result, topics, transactional};
use base::SortedMap;
use harness::cluster::{Cluster, ClusterOptions, Member, Product};
use serde_json::Value;

const SETTINGS: [&str; 5] = [
    "remote.fetch.max.wait.ms=10000",
    "transaction.state.log.num.partitions=1",
    // Kafka repeats its registration for as long as the answer takes longer than this.
    "broker.heartbeat.interval.ms=2000",
    // The scenarios expect certain leader epochs, so a busy machine must not cause an election.
    "broker.session.timeout.ms=60000",
    "replica.lag.time.max.ms=60000",
];
/// A new replica of Kafka 4.4 deletes the snapshot that it has downloaded, so it cannot be `$b` in this scenario.
const PRODUCERS: &str = "tier/replicas/producers.txt";
/// The scenarios of a stage play at the same time. The last one changes a setting of the cluster.
const STAGES: [&[&str]; 2] =
    [&["tier/replicas/moves.txt", "tier/replicas/local-start.txt", PRODUCERS], &["tier/replicas/last-tiered.txt"]];
/// The nodes `$a` and `$b` of each scenario. Node 4 is the broker of Apache Kafka.
const PAIRS: [[usize; 2]; 3] = [[1, 2], [3, 4], [4, 2]];

pub fn run(mut options: ClusterOptions) -> Result<()> {
    let directory = TierDirectory::new()?;
    // The metadata topic keeps its defaults.
    let tiering = directory.broker_settings().into_iter().filter(|(name, _)| !name.starts_with("rlmm."));
    options.settings.extend(tiering.map(|(name, value)| format!("{name}={value}")));
    options.settings.extend(SETTINGS.into_iter().chain(QUICK_FOLLOWERS).map(str::to_owned));
    let mut cluster = Cluster::start_new(&options)?;
    play(&mut cluster, &directory).map_err(|fault| cluster.explain(&fault))
}

fn play(cluster: &mut Cluster, directory: &TierDirectory) -> Result<()> {
    let mut raw = RawConnection::new(cluster.address());
    topics::create(&mut raw, "__transaction_state", 1, &[("cleanup.policy", "compact")])?;
    transactional::wait_for_coordinators(&mut raw)?;
    STAGES.into_iter().try_for_each(|stage| play_stage(cluster, directory, stage))?;
    if cluster.product() == Product::Pollux {
        kafka_decodes_snapshots(directory)?;
    }
    let metadata = cluster.partitions("__remote_log_metadata")?;
    if metadata.len() != 50 || metadata.iter().any(|partition| partition.replica_nodes.len() != 3) {
        return Err(format!("__remote_log_metadata lacks its 50 partitions with 3 replicas: {metadata:?}").into());
    }
    cluster.ensure_no_crash()?;
    refuses_to_start_without_tiering(cluster.member(2))
}

/// Plays each scenario with each pair of nodes. All pairs must get the same answers.
fn play_stage(cluster: &Cluster, directory: &TierDirectory, files: &[&str]) -> Result<()> {
    let nodes = &cluster.addresses();
    let of_kafka = cluster.brokers().filter(|broker| broker.product != Product::Pollux);
    let kafka_nodes = &of_kafka.map(|broker| broker.address).collect::<Vec<_>>();
    let can_play = |file: &str, [a, b]: [usize; 2]| {
        a.max(b) <= nodes.len() && (file != PRODUCERS || cluster.members[b - 1].product == Product::Pollux)
    };
    let mut faults = Vec::new();
    std::thread::scope(|scope| {
        let mut running = Vec::new();
        for file in files {
            for roles in PAIRS.into_iter().filter(|roles| can_play(file, *roles)) {
                let setup = TierSetup { directory, nodes, kafka_nodes, roles };
                running.push((file, roles, scope.spawn(move || play_tiered(file, setup))));
            }
        }
        let mut first = SortedMap::new();
        for (file, roles, thread) in running {
            let played = thread.join().expect("no scenario panics");
            match played.and_then(|answers| ensure_equal(first.entry(file).or_insert(answers.clone()), &answers)) {
                Ok(()) => println!("{file} holds for the nodes {roles:?}"),
                Err(fault) => faults.push(format!("nodes {roles:?}: {fault}")),
            }
        }
    });
    if faults.is_empty() { Ok(()) } else { Err(faults.join("\n").into()) }
}

/// Kafka's own reader finds both producers of `PRODUCERS` in the first snapshot of each kind of broker.
fn kafka_decodes_snapshots(directory: &TierDirectory) -> Result<()> {
    let first_segment =
        |roles| directory.segments(&format!("{}t-0", tiered_prefix(PRODUCERS, roles))).into_iter().next();
    let files: Vec<_> =
        PAIRS.into_iter().filter_map(first_segment).map(|first| first.path.with_extension("snapshot")).collect();
    let decoded = dump_log(&[], &files)?;
    let expected = ["currentTxnFirstOffset: OptionalLong[0]", "lastSequence: 4 lastOffset: 9 offsetDelta: 4"];
    if decoded.is_empty() || decoded.iter().any(|text| expected.iter().any(|part| !text.contains(part))) {
        return Err(format!("kafka-dump-log does not find {expected:?}: {decoded:?}").into());
    }
    println!("kafka-dump-log finds the producers in {} snapshots", decoded.len());
    Ok(())
}

fn ensure_equal(first: &Value, answers: &Value) -> Result<()> {
    match answers.as_object().into_iter().flatten().find(|(label, answer)| first[label] != **answer) {
        Some((label, answer)) => Err(format!("{label}: {answer}, but the first pair got {}", first[label]).into()),
        None => Ok(()),
    }
}

fn refuses_to_start_without_tiering(member: &mut Member) -> Result<()> {
    member.stop()?;
    member.add_setting("remote.log.storage.system.enable=false")?;
    let log = member.folder.join("log");
    std::fs::write(&log, "")?;
    member.launch()?;
    member.wait_for_failure()?;
    if !std::fs::read_to_string(log)?.contains("remote.storage.enable") {
        return Err("a node without tiered storage has ended, but has not named remote.storage.enable".into());
    }
    println!("a node with a tiered topic refuses to start without tiered storage");
    Ok(())
}
