//! Destroys a cluster under load, and lets its applications go on in a new cluster that a restore has filled.

mod comparison;
mod profiles;

use super::logs::{self, Progress, Restored};
use super::store::{BackupStore, Point};
use crate::applications::share::worker::ShareWorker;
use crate::applications::{self, RestorableStreams};
use crate::cases::case::CaseContext;
use crate::cluster::leaders;
use crate::cluster::tier::setup::{ensure, wall_millis};
use crate::jvm::{Classes, Runner};
use crate::node::BrokerProcess;
use crate::{Result, wait};
use client::connection::{Connection, api_versions_request};
use client::{OffsetSpec, TopicPartition};
use comparison::{Cleaner, Source};
use harness::NODE_PATIENCE;
use harness::cluster::{Cluster, ClusterOptions, Product, RECOVERY, VOTERS, eventually};
use harness::seaweed::Seaweed;
use harness::usage::PausedProcesses;
use profiles::Profiles;
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use wire::messages::UpdateFeaturesRequest;
use wire::messages::update_features_request::FeatureUpdateKey;

const AGE_MAX_MS: i64 = 30_000;
const NEW_CLUSTER_ID: &str = "cG9sbHV4LXRlc3QtMDAwMQ";
/// Later restore points build on earlier ones.
const POINTS_MIN: usize = 3;
const TRANSACTION_VERSION: &str = "transaction.version";
const SAFE_DOWNGRADE: i8 = 2;

#[derive(Clone, Copy, clap::Args)]
pub struct Disaster {
    /// For how many seconds the backup runs before the cluster is destroyed
    #[arg(long, default_value_t = 65)]
    seconds: u64,
    /// The seconds between two restore points
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=20))]
    interval: u64,
    /// Lower transaction.version to this level in the old cluster
    #[arg(long, value_parser = clap::value_parser!(i16).range(0..2))]
    transaction_version: Option<i16>,
    /// The Streams application uses the streams protocol instead of the classic one
    #[arg(long)]
    streams_protocol: bool,
}

/// The clients that go on in the new cluster.
struct Applications {
    streams: RestorableStreams,
    worker: ShareWorker,
    profiles: Profiles,
}

/// Tells threads to end, also after an error.
struct StopAtEnd<'a>(&'a AtomicBool);

impl Drop for StopAtEnd<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Disaster {
    /// `options` are those of the old cluster. The new one always runs Pollux.
    pub fn run(self, mut options: ClusterOptions) -> Result<()> {
        let settings = applications::broker_settings().into_iter().map(|(name, value)| format!("{name}={value}"));
        options.settings.splice(..0, settings.chain(["log.cleaner.backoff.ms=1000".to_owned()]));
        let server = Seaweed::start_new()?;
        let store = BackupStore::bucket(&server, "disaster");

        let mut old = Cluster::start_new(&options)?;
        let lived = self.start_applications(&mut old).and_then(|mut applications| {
            let source = self.back_up_and_destroy(&mut old, &store, &mut applications)?;
            Ok((applications, source))
        });
        let (mut applications, source) = lived.map_err(|fault| old.explain(&fault))?;

        let cluster_id = NEW_CLUSTER_ID.to_owned();
        let options = ClusterOptions { product: Product::Pollux, kafka_broker: false, cluster_id, ..options };
        let mut new = Cluster::start_new(&options)?;
        go_on(&mut new, &store, &source, &mut applications).map_err(|fault| new.explain(&fault))
    }

    fn start_applications(self, old: &mut Cluster) -> Result<Applications> {
        self.transaction_version.map_or(Ok(()), |level| lower_transaction_version(old, level))?;
        let worker = ShareWorker::create(&old.addresses(), "jobs")?;
        let profiles = Profiles::create(old)?;
        let java = RefCell::new(Runner::start(&Arc::new(Classes::compile()?), &old.scratch.path().join("java.log"))?);
        let context = CaseContext { broker: old, java: &java, prefix: String::new(), served: &[], long: false };
        let streams = RestorableStreams::start(&context, if self.streams_protocol { "streams" } else { "classic" })?;
        Ok(Applications { streams, worker, profiles })
    }

    fn back_up_and_destroy(self, old: &mut Cluster, store: &BackupStore, load: &mut Applications) -> Result<Source> {
        let Applications { streams, worker, profiles } = load;
        let broker = old.address();
        let client = &mut logs::connect(broker)?;
        let mut history = Vec::new();
        let stop = AtomicBool::new(false);
        let (mut backup, paused) = std::thread::scope(|scope| -> Result<_> {
            let stopping = StopAtEnd(&stop);
            let threads =
                [scope.spawn(|| worker.work_until(&stop)), scope.spawn(|| profiles.write_until(broker, &stop))];
            let lived = (|| -> Result<_> {
                streams.work()?;
                // So the first restore point copies batches with gaps.
                wait::until("the cleaner", RECOVERY, || Ok(profiles::has_gaps(client)?.then_some(())))?;
                let options = format!("--interval {}s --timeout 5s", self.interval);
                let mut backup = store.start_continuous(broker, &options)?;
                let began = Instant::now();
                while began.elapsed().as_secs() < self.seconds || backup.points()?.len() < POINTS_MIN {
                    if began.elapsed() > Duration::from_secs(self.seconds) + 2 * RECOVERY {
                        return Err(format!("the backup makes too few points:\n{}", backup.command().printed()?).into());
                    }
                    history.push(Progress::look(client)?);
                    streams.work()?;
                }
                // The backup stands still while the test reads the source. So it copies nothing that the test lacks.
                let paused = PausedProcesses::begin(vec![backup.pid()])?;
                Ok((backup, paused))
            })();
            drop(stopping);
            threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| "a client has panicked")?)?;
            lived
        })?;
        let ends = logs::offsets(client, OffsetSpec::End)?;
        let mut records = logs::read_committed(client, &ends)?;
        records.extend(profiles.written());
        history.push(Progress::look(client)?);
        let settings = comparison::settings(client)?;

        streams.work()?;
        old.kill_all()?;
        let destroyed_ms = wall_millis();
        (1..=VOTERS).try_for_each(|id| old.wipe(id))?;
        streams.stop();
        drop(paused);
        backup.wait_for_failure()?;
        println!("the cluster is destroyed after {} restore points", backup.points()?.len());
        backup.kill()?;
        Ok(Source { records, history, settings, destroyed_ms })
    }
}

fn go_on(new: &mut Cluster, store: &BackupStore, source: &Source, applications: &mut Applications) -> Result<()> {
    let broker = new.address();
    store.verify(broker)?;
    let began = Instant::now();
    let report = store.restore(broker, "")?;
    let took = began.elapsed();
    let point = Point::of(&report)?;
    let age_ms = source.destroyed_ms - point.time_ms;
    let listed = store.newest(broker)?;
    let bytes = &listed["bytes"];
    println!(
        "point {} was {:.1} s old; its {bytes} bytes were restored in {took:.1?}",
        point.number,
        age_ms as f64 / 1e3
    );
    println!("its findings: {}; the notes of the restore: {}", listed["findings"], report["notes"]);
    ensure(age_ms <= AGE_MAX_MS, format!("the restore point was older than {AGE_MAX_MS} ms"))?;

    let restored = Restored::read(broker)?;
    let findings = listed["findings"].as_array().ok_or("a point has a list of findings")?;
    let cleaner = if findings.iter().any(|it| it["kind"] == "compacted") { Cleaner::Overtook } else { Cleaner::Lagged };
    println!("{}", source.compare(&restored, point, cleaner)?);
    source.compare_settings(&comparison::settings(&mut logs::connect(broker)?)?)?;

    for topic in applications.streams.topics() {
        leaders::move_all_to(new, &topic, 1)?;
    }
    applications.streams.resume_at(broker)?;
    let place = applications.worker.place();
    let queue = TopicPartition::new(&place.topic, 0);
    let start = restored.groups.get(&place.group).and_then(|offsets| offsets.get(&queue));
    let backlog = *start.ok_or("the share group has no start offset")?..restored.ends[&queue];
    applications.worker.resume_at(&new.addresses(), backlog.clone())?;
    println!("the share group has got the offsets {backlog:?} and new ones, each once");

    applications.streams.work()?;
    admin_client::remove_topic(&mut logs::connect(broker)?, profiles::TOPIC)?;
    eventually(|| ensure(new.partitions(profiles::TOPIC).is_err(), "the deleted topic is still there"))?;
    store.restore(broker, &format!("--topic {}", profiles::TOPIC))?;
    source.compare_profiles(&mut logs::connect(broker)?, &restored, cleaner)?;
    println!("a deleted topic has come back while the application ran");

    println!("the output of the application is exact: {}", applications.streams.finish()?);
    new.ensure_no_crash()
}

fn lower_transaction_version(cluster: &Cluster, level: i16) -> Result<()> {
    let update = FeatureUpdateKey {
        feature: TRANSACTION_VERSION.into(),
        max_version_level: level,
        upgrade_type: SAFE_DOWNGRADE,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], timeout_ms: 30_000, ..Default::default() };
    harness::succeeded("UpdateFeatures", Some(cluster.connect()?.call(2, &request)?.error_code))?;
    cluster.addresses().into_iter().try_for_each(|address| {
        eventually(|| {
            let features =
                Connection::open(address, NODE_PATIENCE)?.call(3, &api_versions_request())?.finalized_features;
            let found = features.iter().find(|feature| &*feature.name == TRANSACTION_VERSION);
            ensure(found.map_or(0, |it| it.max_version_level) == level, format!("{address} has {found:?}"))
        })
    })
}
