//! Kills processes and moves leaders in a cluster of three nodes, while they upload and delete segments.

use super::client::{END, Isolation, LAST_TIERED, LOCAL_START, LOG_START, TopicClient};
use super::operations::{Operation, OperationKind, Operations};
use super::setup::*;
use super::writer::Writer;
use crate::cluster::faults::SHORT_TIMEOUTS;
use crate::cluster::leaders;
use crate::node::BrokerProcess;
use crate::node::seaweed::Seaweed;
use crate::node::tier_directory::tiering_settings;
use crate::{Result, wait};
use base::Random;
use harness::cluster::{Cluster, ClusterOptions, Product, VOTERS, eventually};
use harness::usage::PausedProcesses;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

/// The first topic keeps all records. The second has a total retention of `RETAINED_BYTES`.
const KEPT: &str = "kept";
const TRIMMED: &str = "trimmed";
const RETAINED_BYTES: usize = 6 * SMALL_SEGMENT;
/// More than a batch has beside its value.
const BATCH_OVERHEAD: usize = 100;
const METADATA_SETTINGS: [&str; 3] = ["replication.factor=3", "min.isr=2", "num.partitions=1"];
/// The paused store goes on after this time, if no operation has begun.
const PAUSE_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
enum Strike {
    Node,
    /// The process with this subcommand.
    Process(&'static str),
    LeaderChange,
}

/// Their number is odd, so each one meets both kinds of operations.
const STRIKES: [Strike; 5] = [
    Strike::Process("tier-process"),
    Strike::LeaderChange,
    Strike::Node,
    Strike::Process("controlplane"),
    Strike::Process("dataplane"),
];
const KINDS: [OperationKind; 2] = [OperationKind::Upload, OperationKind::Deletion];

struct Campaign<'a> {
    cluster: &'a mut Cluster,
    server: &'a Seaweed,
    operations: Operations,
    random: Random,
    /// The operation at which each strike aimed, and the time of the strike.
    aims: Vec<(Operation, i64)>,
}

pub fn kills(count: u32, seed: u64) -> Result<String> {
    let server = Seaweed::start_new()?;
    let store = server.node_settings("kills");
    let mut settings = store.clone();
    settings.extend(tiering_settings().iter().map(|(name, value)| format!("{name}={value}")));
    settings.extend(METADATA_SETTINGS.map(|setting| format!("rlmm.config.remote.log.metadata.topic.{setting}")));
    settings.extend(SHORT_TIMEOUTS.into_iter().chain(["size=256MiB", "lane_ring=4MiB"]).map(str::to_owned));
    let mut cluster = Cluster::start_new(&ClusterOptions { settings, ..ClusterOptions::of(Product::Pollux) })?;
    let operations = Operations::new(&cluster.addresses());
    let random = Random::from_seed(seed);
    let mut campaign = Campaign { cluster: &mut cluster, server: &server, operations, random, aims: Vec::new() };
    campaign.run(count as usize, &store).map_err(|fault| cluster.explain(&fault))
}

/// Writes until the sender of `stop` is dropped.
fn write_steadily(writers: &mut [Writer], stop: &Receiver<()>) -> Result<()> {
    while stop.recv_timeout(PACE) == Err(RecvTimeoutError::Timeout) {
        writers.iter_mut().try_for_each(Writer::write)?;
    }
    Ok(())
}

impl Campaign<'_> {
    fn client(&self, topic: &'static str) -> TopicClient {
        TopicClient::new(&self.cluster.addresses(), topic)
    }

    fn writer(&mut self, topic: &'static str, retention_bytes: &str) -> Result<Writer> {
        create_topic(
            self.cluster.address(),
            topic,
            SMALL_SEGMENT,
            &[KEEP_NO_COPY, ("retention.bytes", retention_bytes)],
        )?;
        Writer::new(&self.cluster.addresses(), topic, SMALL_VALUE, self.random.next_u64())
    }

    fn run(&mut self, count: usize, store: &[String]) -> Result<String> {
        let mut writers = [self.writer(KEPT, "-1")?, self.writer(TRIMMED, &RETAINED_BYTES.to_string())?];
        std::thread::scope(|scope| {
            let (running, stop) = channel();
            let writers = &mut writers;
            let load = scope.spawn(move || write_steadily(writers, &stop));
            let struck = (0..count).try_for_each(|number| self.strike(number));
            drop(running);
            load.join().expect("the load does not panic").and(struck)
        })?;
        for (writer, topic) in writers.iter_mut().zip([KEPT, TRIMMED]) {
            self.client(topic).wait_for(LOCAL_START, writer.finish(SMALL_SEGMENT)?)?;
        }
        let orphans = remove_orphans(self.cluster.address(), store)?;
        let [kept, trimmed] = &writers;
        for id in 1..=VOTERS {
            [KEPT, TRIMMED].into_iter().try_for_each(|topic| leaders::move_to(self.cluster, topic, id))?;
            kept.ledger().verify(&mut self.client(KEPT), 0..kept.ledger().end(), Isolation::Committed)?;
            self.verify_trimmed(trimmed)?;
        }
        self.cluster.ensure_no_crash()?;
        self.operations.catch_up()?;
        let hits = self.aims.iter().filter(|(operation, time)| self.operations.ran_at(operation, *time));
        let [in_upload, in_deletion] = KINDS.map(|kind| hits.clone().filter(|(it, _)| it.kind == kind).count());
        let [uploads, deletions] = KINDS.map(|kind| self.operations.finished(kind));
        let struck = format!("of {count} faults, {in_upload} fell into an upload and {in_deletion} into a deletion");
        ensure(in_upload > 0 && in_deletion > 0, &struck)?;
        Ok(format!(
            "{struck}; {uploads} uploads and {deletions} deletions finished; each node serves all {} offsets; \
             {orphans} orphans were removed",
            kept.ledger().end()
        ))
    }

    /// Pauses the store, so that an operation of this kind cannot end.
    fn catch(&mut self, kind: OperationKind) -> Result<(Operation, PausedProcesses)> {
        let since = wall_millis();
        eventually(|| {
            let mut trimmed = self.client(TRIMMED);
            let copied = trimmed.offset(LAST_TIERED)?;
            let start = trimmed.offset(LOG_START)?;
            ensure(start > 0 && copied >= start, "no remote segment is about to expire")?;
            let paused = PausedProcesses::begin(self.server.pids())?;
            let operation = wait::until(&format!("the next {kind:?}"), PAUSE_MAX, || {
                self.operations.catch_up()?;
                Ok(self.operations.running(kind, since).cloned())
            })?;
            Ok((operation, paused))
        })
    }

    fn strike(&mut self, number: usize) -> Result<()> {
        let strike = STRIKES[number % STRIKES.len()];
        let (operation, paused) = self.catch(KINDS[number % KINDS.len()])?;
        let Operation { kind, topic, broker, .. } = &operation;
        println!("fault {}: {strike:?} on node {broker}, {kind:?} of {topic}", number + 1);
        // After the first round, half of the operations go on for a moment. So the strikes meet their later steps too.
        let paused = (number < STRIKES.len() || self.random.chance(1, 2)).then_some(paused);
        std::thread::sleep(Duration::from_micros(self.random.below(10_000)));
        match strike {
            Strike::Node => self.cluster.member(*broker).kill()?,
            Strike::Process(subcommand) => self.cluster.member(*broker).kill_child(subcommand)?,
            Strike::LeaderChange => leaders::move_on(self.cluster, topic)?,
        }
        self.aims.push((operation, wall_millis()));
        drop(paused);
        // The leader deletes the next records locally. So a node that is down has to load its state from the store.
        let mut kept = self.client(KEPT);
        let end = kept.offset(END)?;
        kept.wait_for(LOCAL_START, end + 1)?;
        self.cluster.recover()?;
        ensure(kept.offset(LOG_START)? == 0, "the topic without retention has lost its first records")?;
        let mut trimmed = self.client(TRIMMED);
        let offsets = trimmed.offset(LOG_START)?..trimmed.offset(END)?;
        let bytes_max = offsets.clone().count() * (SMALL_VALUE + BATCH_OVERHEAD);
        ensure(bytes_max >= RETAINED_BYTES, format!("retention has left only the offsets {offsets:?}"))?;
        self.cluster.ensure_no_crash()
    }

    /// The last step of retention may overtake the reader, which then begins again.
    fn verify_trimmed(&self, writer: &Writer) -> Result<()> {
        let mut client = self.client(TRIMMED);
        loop {
            let start = client.offset(LOG_START)?;
            let seen = writer.ledger().verify(&mut client, start..writer.ledger().end(), Isolation::Committed);
            if client.offset(LOG_START)? <= start {
                let bytes = seen?.bytes;
                return ensure(bytes >= RETAINED_BYTES as u64, format!("retention has left only {bytes} bytes"));
            }
        }
    }
}
