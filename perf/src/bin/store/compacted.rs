//! The case `compacted`: the cleaner makes room in a namespace that live keys nearly fill.

use crate::setup::{Setup, verdict};
use harness::{BrokerProcess, Result};
use perf::compare::judge;
use perf::loads::committing_groups::CommittingGroups;
use perf::loads::rewritten_topic::{LastValueReader, RewrittenTopic};
use perf::restarts::CoordinatorState;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const REFUSAL_SECONDS_MAX: f64 = 10.0;
const BETWEEN_FETCHES: Duration = Duration::from_millis(5);
const BETWEEN_COMMITS: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
pub struct CompactedOptions {
    /// The size of the namespace
    #[arg(long, default_value_t = 256, default_value_if("quick", "true", "96"))]
    mib: u64,
    /// The share of the namespace that the live keys fill
    #[arg(long, default_value_t = 70)]
    live_percent: u64,
    /// segment.bytes, with commas between. Each size gets a new node
    #[arg(long, value_delimiter = ',', default_value = "1024,8", default_value_if("quick", "true", "8"))]
    segment_mib: Vec<u64>,
    /// How often every key is written again
    #[arg(long, default_value_t = 10, default_value_if("quick", "true", "2"))]
    rewrites: u32,
    /// End the run when a refusal has lasted for so many seconds
    #[arg(long, default_value_t = 20, default_value_if("quick", "true", "11"))]
    give_up: u64,
    #[command(flatten)]
    setup: Setup,
}

#[derive(Default)]
struct CommitCounts {
    sent: u32,
    refused: u32,
}

impl CompactedOptions {
    /// Returns whether the requirements hold.
    pub fn run(&self) -> Result<bool> {
        let mut holds = true;
        for segment_mib in &self.segment_mib {
            holds &= self.measure(*segment_mib)?;
        }
        Ok(holds)
    }

    fn measure(&self, segment_mib: u64) -> Result<bool> {
        let CompactedOptions { mib, live_percent, rewrites, .. } = *self;
        println!("compacted: live keys fill {live_percent} % of {mib} MiB, in segments of {segment_mib} MiB");
        let node = self.setup.pollux(mib, &[])?;
        let mut topic = RewrittenTopic::create(node.address(), (mib << 20) * live_percent / 100, segment_mib << 20)?;
        let mut group = CommittingGroups::new(node.address(), 1, 1)?;
        let mut follower = topic.reader()?;
        let is_written = AtomicBool::new(false);
        let began = Instant::now();
        let (rounds, commits) = thread::scope(|scope| -> Result<_> {
            let consumer = scope.spawn(|| follow(&mut follower, &is_written));
            let committer = scope.spawn(|| commit(&mut group, &is_written));
            let rounds = self.write(&mut topic);
            is_written.store(true, Ordering::Relaxed);
            consumer.join().map_err(|_| "the consumer panicked")??;
            let commits = committer.join().map_err(|_| "the group panicked")??;
            Ok((rounds?, commits))
        })?;
        let seconds = began.elapsed().as_secs_f64();
        let longest = topic.longest_wait().as_secs_f64();
        let wrong_keys = topic.wrong_keys(follower)? + topic.wrong_keys(topic.reader()?)?;
        println!("  seconds                  {seconds:8.1}");
        println!("  passes of the cleaner    {:8}", node.metric("pollux_cleaner_passes_total")?);
        println!("  refusals                 {:8}", topic.refusals());
        println!("  longest refusal in s     {longest:8.2}");
        println!("  offset commits           {:8}", commits.sent);
        println!("  refused offset commits   {:8}", commits.refused);
        let done = rounds.saturating_sub(1);
        Ok(judge("the longest refusal in seconds", longest, REFUSAL_SECONDS_MAX)
            & verdict(rounds > rewrites, &format!("{done} of {rewrites} rewrites are complete"))
            & verdict(
                commits.refused == 0,
                &format!("{} offset commits were refused, required: none", commits.refused),
            )
            & verdict(wrong_keys == 0, &format!("two consumers found {wrong_keys} wrong last values")))
    }

    /// Writes all keys, and then rewrites them. Returns the number of complete rounds.
    fn write(&self, topic: &mut RewrittenTopic) -> Result<u32> {
        let mut rounds = 0;
        while rounds <= self.rewrites && topic.write_round(Duration::from_secs(self.give_up))? {
            rounds += 1;
        }
        Ok(rounds)
    }
}

fn follow(reader: &mut LastValueReader, is_written: &AtomicBool) -> Result<()> {
    while !is_written.load(Ordering::Relaxed) {
        reader.read_to_end()?;
        thread::sleep(BETWEEN_FETCHES);
    }
    Ok(())
}

/// Commits offsets until the topic is written. Fails if the node does not return those of a successful last commit.
fn commit(group: &mut CommittingGroups, is_written: &AtomicBool) -> Result<CommitCounts> {
    let mut counts = CommitCounts::default();
    loop {
        let is_last = is_written.load(Ordering::Relaxed);
        counts.sent += 1;
        match group.commit(1) {
            Ok(()) if is_last => group.wait_until_served()?,
            Ok(()) => {}
            Err(fault) => {
                if counts.refused == 0 {
                    println!("  the first refused offset commit: {fault}");
                }
                counts.refused += 1;
            }
        }
        if is_last {
            return Ok(counts);
        }
        thread::sleep(BETWEEN_COMMITS);
    }
}
