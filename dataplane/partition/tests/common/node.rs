//! One core without sockets: `Partitions` with a real store on a simulated device, in simulated time.
//! The tests of `dataplane/core` use this file too.

use arena::Arena;
use base::*;
use handoff::*;
use nvme_device::sim::{SimDisk, SimNamespace, SimOptions};
use nvme_log::{CleanerSurvey, PassError, PassReport};
use nvme_log::{FormatOptions, Formatting, LogEvent, OpenOptions, Opening, SlabPool, Store, StoreOptions};
use nvme_plan::{Completion, Namespace, Plan};
use pollux_partition::{AssignmentError, JobId, PartitionOptions, Partitions, ReplicaAssignment, TransactionGauges};
use settings::BrokerSettings;
use std::time::Duration;

pub const START: Now = Now { monotonic: Monotonic(1_000_000_000), wall: WallMillis(1_700_000_000_000) };
pub const NODE: NodeId = NodeId(1);
pub const CORE: CoreId = CoreId(0);

pub struct Node {
    pub disk: SimDisk,
    pub store: Store,
    pub slab_pool: SlabPool,
    queue: SimNamespace,
    plan: Plan,
    completions: Vec<Completion>,
    events: Vec<LogEvent>,
    pub partitions: Partitions,
    pub now: Now,
    pub random: Random,
    /// Of the brokers 1 to 4.
    #[allow(dead_code, reason = "the tests of the core share this file")]
    pub fetch_times: [std::sync::Arc<handoff::FetchTimes>; 4],
    /// Jobs that no helper thread has run yet.
    pub work: Vec<(JobId, Box<dyn Work>)>,
    /// While this is true, no job is run.
    pub hold_work: bool,
    /// Jobs are delayed at random, and so finish in any order.
    pub disorder: bool,
    pub outcomes: Vec<Outcome>,
    pub notices: Vec<PartitionNotice>,
    pub tier_answers: Vec<link::TierToControlPlane>,
    /// The last measurement of the open transactions.
    pub gauges: Option<TransactionGauges>,
    /// What the store has told of its cleaner.
    pub surveys: Vec<CleanerSurvey>,
    pub passes: Vec<Result<PassReport, PassError>>,
}

/// A value above 2000 switches the early steps off, so that acks=1 needs no follower.
pub const QUORUM_TIMEOUT: &str = "controller.quorum.fetch.timeout.ms";

pub fn broker(more: &[(&str, &str)]) -> BrokerSettings {
    let minimal =
        [("node.id", "1"), ("process.roles", "broker"), ("controller.listener.names", "C"), (QUORUM_TIMEOUT, "3000")];
    let texts = minimal.iter().chain(more).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    BrokerSettings::from_file(&texts.collect()).expect("good settings")
}

pub fn new_disk(mib: u64, seed: u64) -> SimDisk {
    SimDisk::new(SimOptions::new((mib << 20) / BLOCK_SIZE as u64), Random::from_seed(seed))
}

fn submit(queue: &mut SimNamespace, now: Now, plan: &mut Plan) {
    queue.submit_plan(now, plan);
}

fn tick(now: &mut Now, disk: &SimDisk) {
    let next = disk.next_event().unwrap_or(now.monotonic + Duration::from_micros(100));
    let step = next.since(now.monotonic).clamp(Duration::from_micros(1), Duration::from_millis(5));
    pass(now, step);
}

pub fn pass(now: &mut Now, step: Duration) {
    let before = now.monotonic.millis();
    now.monotonic = now.monotonic + step;
    now.wall = WallMillis(now.wall.0 + (now.monotonic.millis() - before) as i64);
}

pub fn format(disk: &SimDisk, now: &mut Now) {
    let (mut queue, mut random) = (disk.open(), Random::from_seed(3));
    let options = FormatOptions::new("pollux-test-cluster-00", NODE, Uuid(42), 2);
    let mut formatting =
        Formatting::new(options, queue.geometry(), Arena::heap(CORE, 16 << 20), &mut random).expect("it fits");
    let (mut plan, mut completions) = (Plan::new(), Vec::new());
    for _ in 0..1_000_000 {
        if let Some(result) = formatting.poll(&mut plan) {
            return drop(result.expect("formatted"));
        }
        submit(&mut queue, *now, &mut plan);
        tick(now, disk);
        queue.poll(*now, usize::MAX, &mut completions);
        completions.drain(..).for_each(|completion| formatting.on_completion(completion));
    }
    panic!("the format does not end");
}

impl Node {
    pub fn open(disk: &SimDisk, seed: u64, mut now: Now, broker: &BrokerSettings, store: StoreOptions) -> Node {
        let mut random = Random::from_seed(seed ^ now.monotonic.0);
        let mut queue = disk.open();
        let options = OpenOptions { cores: 1, store, boot: Uuid(1), accept_loss: false };
        let seed = Random::from_seed(random.next_u64());
        let mut opening = Opening::new(options.clone(), queue.geometry(), Arena::heap(CORE, 64 << 20), seed);
        let (mut plan, mut completions) = (Plan::new(), Vec::new());
        let opened = loop {
            if let Some(result) = opening.poll(now, &mut plan) {
                break result.expect("it opens");
            }
            submit(&mut queue, now, &mut plan);
            tick(&mut now, disk);
            queue.poll(now, usize::MAX, &mut completions);
            completions.drain(..).for_each(|completion| opening.on_completion(now, completion));
        };
        let seed = opened.seeds.into_iter().next().expect("one core");
        let store_random = Random::from_seed(random.next_u64());
        let store = Store::from_seed(seed, options.store, Arena::heap(CORE, 64 << 20), store_random);
        let own = PartitionOptions {
            node: NODE,
            core: CORE,
            link_core: CORE,
            inflate_max: 8 << 20,
            share_budget: 8 << 20,
            throttles: pollux_partition::ReplicationThrottles::new(broker),
        };
        Node {
            disk: disk.clone(),
            store,
            slab_pool: opened.slab_pool,
            queue: disk.open(),
            plan,
            completions,
            events: Vec::new(),
            partitions: Partitions::new(now, own, broker.clone()),
            now,
            random,
            work: Vec::new(),
            hold_work: false,
            fetch_times: Default::default(),
            disorder: false,
            outcomes: Vec::new(),
            notices: Vec::new(),
            tier_answers: Vec::new(),
            gauges: None,
            surveys: Vec::new(),
            passes: Vec::new(),
        }
    }

    /// Runs one turn of the loop.
    pub fn turn(&mut self) {
        let now = self.now;
        self.store.poll(now, &mut self.plan, &mut self.events);
        self.partitions.wake_followers(now, &mut self.store);
        self.store.poll_background(now, &mut self.plan, &mut self.events);
        if let Some(mut work) = self.store.take_cleaner_job() {
            work.run();
            self.store.on_cleaner_job(work);
        }
        while let Some(request) = self.store.take_slab_request() {
            self.slab_pool.on_request(now, request);
        }
        while let Some((_, reply)) = self.slab_pool.take_reply() {
            self.store.on_slab_reply(now, reply);
        }
        self.slab_pool.poll(now, &mut self.plan);
        submit(&mut self.queue, now, &mut self.plan);
        tick(&mut self.now, &self.disk);
        let now = self.now;
        self.queue.poll(now, usize::MAX, &mut self.completions);
        for completion in std::mem::take(&mut self.completions) {
            if SlabPool::owns(completion.token) {
                self.slab_pool.on_completion(now, &completion);
            } else {
                self.store.on_completion(now, completion, &mut self.events);
            }
        }
        for event in std::mem::take(&mut self.events) {
            match event {
                LogEvent::Surveyed(survey) => self.surveys.push(survey),
                LogEvent::Cleaned { result, .. } => self.passes.push(result),
                event => self.partitions.on_log_event(now, &mut self.store, event),
            }
        }
        if !self.hold_work {
            for (id, mut work) in std::mem::take(&mut self.work) {
                if self.disorder && self.random.chance(2, 3) {
                    self.work.push((id, work));
                    continue;
                }
                work.run();
                self.partitions.on_work(now, &mut self.store, id, work);
            }
        }
        self.partitions.on_time(now, &mut self.store);
        self.collect();
    }

    pub fn collect(&mut self) {
        let outputs = std::mem::take(self.partitions.outputs());
        self.outcomes.extend(outputs.outcomes.into_iter().map(|(_, outcome)| outcome));
        self.work.extend(outputs.work);
        self.notices.extend(outputs.notices);
        self.tier_answers.extend(outputs.surveys);
        self.gauges = outputs.counts.transactions.and_then(|counts| counts.gauges).or(self.gauges);
    }

    pub fn send(&mut self, command: Command) {
        self.partitions.on_command(self.now, &mut self.store, command);
        self.collect();
    }

    pub fn apply(&mut self, assignment: ReplicaAssignment) -> Result<(), AssignmentError> {
        let result = self.partitions.apply(self.now, &mut self.store, assignment);
        self.collect();
        result
    }

    pub fn lead(&mut self, partition: PartitionId, epoch: i32, config: &[(&str, &str)]) {
        self.apply(assignment(partition, epoch, config)).expect("it leads");
    }
}

pub fn store_options() -> StoreOptions {
    StoreOptions { zero_ahead: false, ..StoreOptions::default() }
}

pub fn assignment(partition: PartitionId, epoch: i32, config: &[(&str, &str)]) -> ReplicaAssignment {
    ReplicaAssignment {
        partition,
        topic_name: "topic".to_owned(),
        created_at: 10,
        leader: Some(NODE),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(epoch),
        replicas: vec![NODE],
        isr: vec![NODE],
        recovering: false,
        config: config.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
    }
}
