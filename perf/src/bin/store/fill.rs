//! The case `fill`: how many bytes of records a namespace with many partitions holds before it refuses one.

use crate::setup::{Setup, in_mib, time_until_served, verdict};
use base::Random;
use harness::topics::LogDirSpace;
use harness::{BrokerProcess, Result};
use perf::loads::numbered_topics::NumberedTopics;
use perf::restarts::kill;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

const HELD_PERCENT_MIN: f64 = 70.0;
/// The program asks DescribeLogDirs whenever it has sent this part of the namespace.
const STEPS: u64 = 64;
/// The time that the node gets to find more space after it has refused a batch in every partition.
const BEFORE_NEXT_OFFER: Duration = Duration::from_secs(1);
const OFFERS_MAX: usize = 5;
const OFFERED_BATCHES_MIN: usize = 256;

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Load {
    /// Each partition gets a batch in turn
    Even,
    /// The partition at rank n gets a batch with a probability proportional to 1/n
    Zipf,
}

impl Load {
    /// The partition of each batch, without end.
    fn partitions(self, count: usize) -> Box<dyn Iterator<Item = usize>> {
        match self {
            Load::Even => Box::new((0..count).cycle()),
            Load::Zipf => {
                let mut total = 0;
                let add_weight = |rank| {
                    total += u64::from(u32::MAX) / rank;
                    total
                };
                let ends: Vec<u64> = (1..=count as u64).map(add_weight).collect();
                let mut random = Random::from_seed(3);
                Box::new(std::iter::repeat_with(move || {
                    let drawn = random.below(total);
                    ends.partition_point(|end| *end <= drawn)
                }))
            }
        }
    }
}

#[derive(Clone, Copy)]
struct Namespace {
    mib: u64,
    partitions: usize,
}

fn parse_namespace(text: &str) -> Result<Namespace> {
    let (mib, partitions) = text.split_once(':').ok_or("write MIB:PARTITIONS, such as 1024:4000")?;
    Ok(Namespace { mib: mib.parse()?, partitions: partitions.parse::<NonZeroUsize>()?.get() })
}

#[derive(clap::Args)]
pub struct FillOptions {
    /// Each namespace as MIB:PARTITIONS, with commas between
    #[arg(long, value_delimiter = ',', value_parser = parse_namespace)]
    #[arg(default_value = "1024:4000,8192:10000", default_value_if("quick", "true", "256:1000"))]
    namespaces: Vec<Namespace>,
    /// With commas between
    #[arg(long, value_delimiter = ',', default_value = "even,zipf")]
    loads: Vec<Load>,
    /// With commas between. Each namespace, load and batch size gets a new node
    #[arg(long, value_delimiter = ',', default_value = "16384")]
    batch_bytes: Vec<NonZeroUsize>,
    #[command(flatten)]
    setup: Setup,
}

impl FillOptions {
    /// Returns whether the requirements hold.
    pub fn run(&self) -> Result<bool> {
        let mut holds = true;
        for namespace in &self.namespaces {
            for batch_bytes in &self.batch_bytes {
                for load in &self.loads {
                    holds &= self.measure(*namespace, *load, batch_bytes.get())?;
                }
            }
        }
        Ok(holds)
    }

    fn measure(&self, namespace: Namespace, load: Load, batch_bytes: usize) -> Result<bool> {
        let Namespace { mib, partitions } = namespace;
        println!("fill: {mib} MiB, {partitions} partitions, {load:?} load, batches of {batch_bytes} bytes");
        let began = Instant::now();
        let mut node = self.setup.pollux(mib, &[])?;
        let broker = node.address();
        let mut topics = NumberedTopics::create(broker, partitions)?;
        let mut moments = vec![describe(broker, &topics)?];
        let mut order = load.partitions(partitions);
        let step_batches = ((mib << 20) / STEPS).div_ceil(batch_bytes as u64) as usize;
        let held = loop {
            topics.send(order.by_ref().take(step_batches), batch_bytes)?;
            moments.push(describe(broker, &topics)?);
            if let Some(held) = topics.bytes_at_first_refusal() {
                break held;
            }
        };
        fill_up(&mut topics, partitions, batch_bytes)?;
        moments.push(describe(broker, &topics)?);
        print_moments(&moments, held);
        let percent = 100.0 * in_mib(held) / mib as f64;
        let finding = format!(
            "{:.1} MiB of records at the first refusal are {percent:.1} % of the namespace, \
             required: at least {HELD_PERCENT_MIN}",
            in_mib(held)
        );
        let holds = verdict(percent >= HELD_PERCENT_MIN, &finding);
        kill(&mut node)?;
        let ready = time_until_served(&mut node, &topics)?;
        let read = in_mib(topics.read(0..usize::MAX)?);
        println!("held: ready {ready:.2?} after kill -9, and all {read:.1} MiB of acknowledged records are there");
        println!("  the run took {:.0?}", began.elapsed());
        Ok(holds)
    }
}

/// Fails unless DescribeLogDirs counts the acknowledged bytes.
fn describe(broker: SocketAddr, topics: &NumberedTopics) -> Result<LogDirSpace> {
    let space = LogDirSpace::describe(broker)?;
    let acknowledged = topics.acknowledged_bytes();
    if space.held_bytes() != acknowledged {
        return Err(format!("DescribeLogDirs counts {} of {acknowledged} bytes", space.held_bytes()).into());
    }
    Ok(space)
}

/// Offers each partition batches until it refuses one. Repeats that after a pause, while the node takes more.
fn fill_up(topics: &mut NumberedTopics, partitions: usize, batch_bytes: usize) -> Result<()> {
    for _ in 0..OFFERS_MAX {
        std::thread::sleep(BEFORE_NEXT_OFFER);
        let before = topics.acknowledged_bytes();
        let mut open: Vec<usize> = (0..partitions).collect();
        while !open.is_empty() {
            // The last few partitions get several batches at a time.
            let order = open.iter().copied().cycle().take(open.len().max(OFFERED_BATCHES_MIN));
            let refused = topics.send(order, batch_bytes)?;
            open.retain(|partition| !refused.contains(partition));
        }
        if topics.acknowledged_bytes() == before {
            break;
        }
    }
    Ok(())
}

/// `moments` begins with the empty node. It ends with the step of the first refusal, and with the full node.
fn print_moments(moments: &[LogDirSpace], held_at_refusal: u64) {
    let [start, .., refusal, full] = moments else { return };
    let half = moments.iter().min_by_key(|moment| moment.held_bytes().abs_diff(held_at_refusal / 2)).unwrap_or(start);
    println!("  MiB               held     usable   taken until the first refusal   taken until all refuse");
    for (name, moment) in [("start", start), ("half way", half), ("refusal", refusal), ("all refuse", full)] {
        let held = moment.held_bytes();
        let until_refusal = in_mib(held_at_refusal.saturating_sub(held));
        let until_full = in_mib(full.held_bytes() - held);
        let usable = in_mib(moment.usable_bytes());
        println!("  {name:11} {:10.1} {usable:10.1} {until_refusal:31.1} {until_full:24.1}", in_mib(held));
    }
}
