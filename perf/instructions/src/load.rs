//! The cases that are measured: a load, and the kind of node.

use crate::callgrind::{self, Counter};
use crate::cpus::Cpus;
use crate::data_core::DataCore;
use crate::lockstep::Lockstep;
use crate::profile::Profile;
use crate::security::{AUTHORIZER, Endpoint, create_acls};
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess, Result, scratch_folder};
use perf::topics::prepare_topic;

/// There is one node for each. The name of a case ends with the name of its variant.
pub struct Variant {
    pub name: &'static str,
    durability: &'static str,
    has_acls: bool,
    has_tls: bool,
}

pub const CACHE: Variant = Variant { name: "cache", durability: "cache", has_acls: false, has_tls: false };
pub const WITH_ACLS: Variant = Variant { name: "ACLs", has_acls: true, ..CACHE };
pub const VARIANTS: [Variant; 4] = [
    CACHE,
    Variant { name: "flush", durability: "flush", ..CACHE },
    WITH_ACLS,
    Variant { name: "TLS", has_tls: true, ..CACHE },
];

pub struct Load {
    pub name: &'static str,
    /// Each sends one request in a round.
    connections: usize,
    /// Bytes of the one record in each request.
    size: usize,
    /// Rounds of one window.
    rounds: usize,
    /// Whether the figures are for one MB of records instead of one request.
    per_megabyte: bool,
}

pub const LOADS: [Load; 3] = [
    Load { name: "alone", connections: 1, size: 1024, rounds: 128, per_megabyte: false },
    Load { name: "64 at once", connections: 64, size: 1024, rounds: 6, per_megabyte: false },
    Load { name: "MB of 64 KiB", connections: 4, size: 65_000, rounds: 12, per_megabyte: true },
];

/// Under Valgrind, requests take 50 times as long, so work that the clock starts (flushes of the page cache, gauges,
/// idle memory) falls on 50 times as many of them. It only ever adds instructions, so the lowest count of several
/// windows is the most exact one. Of two runs, the totals then differ by 2 to 3 %.
const WINDOWS: usize = 5;
const WARM_UP_ROUNDS: usize = 8;
/// While its tail cache fills, a new node takes pages from the system, and allocates a reference count for each buffer.
/// Later it reuses both. So this load comes first. It fills the default cache of 96 MiB, but no much larger one.
const CACHE_FILLER: Load = Load { name: "", connections: 16, size: 65_000, rounds: 110, per_megabyte: true };

const TOPIC: &str = "instructions";
const PARTITIONS: i32 = 4;

impl Load {
    pub fn case(&self, variant: &Variant) -> String {
        format!("{}, {}", self.name, variant.name)
    }

    /// ACLs get only the load in which they weigh most, and whose count varies least.
    pub fn runs_on(&self, variant: &Variant) -> bool {
        !variant.has_acls || (self.connections > 1 && !self.per_megabyte)
    }

    /// By how much the counts of one window are divided.
    pub fn units(&self) -> f64 {
        let requests = (self.connections * self.rounds) as f64;
        if self.per_megabyte { requests * self.size as f64 / 1e6 } else { requests }
    }
}

/// Starts a node with one data core and runs these loads on it, one after the other. Returns the windows of each.
pub fn run(cpus: Cpus, variant: &Variant, settings: &[String], loads: &[&'static Load]) -> Result<Vec<Vec<Profile>>> {
    let counts = scratch_folder("callgrind")?;
    let mut own = vec!["cores=1".to_owned()];
    own.extend_from_slice(settings);
    own.push(format!("durability=\"{}\"", variant.durability));
    own.extend(AUTHORIZER.into_iter().filter(|_| variant.has_acls).map(str::to_owned));
    let prefix = [cpus.prefix(), callgrind::prefix(counts.path())].concat();
    let mut options = BrokerOptions { own, prefix, ..BrokerOptions::default() };
    let tls = variant.has_tls.then(|| Endpoint::add_tls(&mut options)).transpose()?;
    let mut node = Pollux::start_new(&options)?;
    let plain = Endpoint::plain(node.address());
    create_acls(node.address(), &options.own)?;
    let pid = node.dataplane()?;
    let mut counter = Counter::new(pid, counts.path());
    let core = DataCore::new(pid, cpus);
    prepare_topic(node.address(), TOPIC, PARTITIONS, &[])?;
    warm_up(&plain, core, &CACHE_FILLER, CACHE_FILLER.rounds)?;
    counter.switch_on()?;
    let windows = loads
        .iter()
        .map(|load| windows(tls.as_ref().unwrap_or(&plain), core, &mut counter, load))
        .collect::<Result<_>>()?;
    node.stop()?;
    Ok(windows)
}

/// Opens the connections of a load, and sends rounds that are not counted.
fn warm_up(node: &Endpoint, core: DataCore, load: &Load, rounds: usize) -> Result<Lockstep> {
    let mut lockstep = Lockstep::open(node, core, (TOPIC, PARTITIONS), load.connections, load.size)?;
    for _ in 0..rounds {
        lockstep.round()?;
    }
    Ok(lockstep)
}

fn windows(node: &Endpoint, core: DataCore, counter: &mut Counter, load: &Load) -> Result<Vec<Profile>> {
    let mut lockstep = warm_up(node, core, load, WARM_UP_ROUNDS)?;
    let window = |_| {
        core.wait_until_asleep()?;
        counter.reset()?;
        for _ in 0..load.rounds {
            lockstep.round()?;
        }
        core.wait_until_asleep()?;
        counter.take()
    };
    (0..WINDOWS).map(window).collect()
}
