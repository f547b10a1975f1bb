//! The scenario `commit`: members of stable groups commit offsets, as fast as they can and at a fixed rate.

use crate::figures::Required;
use crate::setup::Setup;
use crate::side::{Side, report};
use harness::Result;
use harness::topics::change_setting;
use perf::compare::spread;
use perf::loads::group_members::{GROUP_LOG, GroupMembers, SubscribedTopics};
use std::num::{NonZeroU32, NonZeroUsize};
use std::rc::Rc;
use std::time::Duration;

/// The durabilities of Pollux, each with the Kafkas that it is compared with.
const COMPARISONS: [(&str, &[Reference]); 2] = [("cache", &[DEFAULT]), ("flush", &[FLUSHING, DEFAULT])];
const DEFAULT: Reference = Reference { name: "Kafka's default", flush_messages: i64::MAX, promise: "cache" };
const FLUSHING: Reference = Reference { name: "a Kafka that flushes", flush_messages: 1, promise: "flush" };
const HIGHEST_RATE: &str = "highest rate: commits/s";
/// The warm-up prints its rate so many times, which shows whether the rate still rises.
const WARM_UP_STEPS: u32 = 6;
/// Before each window, its load runs unmeasured for this share of its time. The broker has just been stopped.
const LEAD_IN_SHARE: f64 = 0.1;

/// One Kafka serves as both references, so both are equally warm.
struct Reference {
    name: &'static str,
    flush_messages: i64,
    /// The durability of Pollux that promises the same.
    promise: &'static str,
}

#[derive(clap::Args)]
#[command(next_help_heading = "Options of commit")]
pub struct CommitOptions {
    /// The number of groups
    #[arg(long, default_value = "20", default_value_if("quick", "true", "2"))]
    commit_groups: NonZeroUsize,
    /// Milliseconds of each window
    #[arg(long, default_value = "2500", default_value_if("quick", "true", "50"))]
    window_ms: NonZeroU32,
    /// The fixed rate, in percent of the highest rate of the slower broker
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u8).range(1..=100))]
    percent: u8,
}

impl CommitOptions {
    /// Returns what misses its requirement.
    pub fn run(&self, setup: &Setup) -> Result<Vec<String>> {
        println!("commit: {} groups of {} members", self.commit_groups, setup.group_size());
        let mut sides = Vec::from_iter(setup.start_kafka()?);
        let mut members = Vec::new();
        let mut missed = Vec::new();
        for (durability, references) in COMPARISONS {
            sides.retain(Side::is_kafka);
            members.truncate(sides.len());
            sides.extend(setup.start_pollux(durability)?);
            for side in sides.iter_mut().skip(members.len()) {
                members.push(side.turn(|side| self.form_groups(setup, side))?);
            }
            for reference in references {
                let is_judged = reference.promise == durability;
                let title = match &sides[..] {
                    [_] if !is_judged => continue,
                    [_] => format!("commit, {durability}"),
                    _ => format!("commit, {durability} against {}", reference.name),
                };
                if let Some(kafka) = sides.iter_mut().find(|side| side.is_kafka()) {
                    let count = reference.flush_messages.to_string();
                    kafka.turn(|kafka| change_setting(kafka.address(), GROUP_LOG, "flush.messages", &count))?;
                }
                self.compare(setup, &mut sides, &mut members, is_judged)?;
                missed.extend(report(&title, &mut sides));
            }
        }
        Ok(missed)
    }

    fn form_groups(&self, setup: &Setup, side: &mut Side) -> Result<GroupMembers> {
        let topics = Rc::new(SubscribedTopics::create(side.address(), setup.group_partitions())?);
        let ids = (0..self.commit_groups.get()).map(|number| format!("group-{number}"));
        let connections = setup.connections_for(self.commit_groups.get().saturating_mul(setup.group_size()));
        let mut members = GroupMembers::connect(side.address(), &topics, ids, connections)?;
        members.add(setup.group_size(), Duration::ZERO)?;
        members.stabilize()?;
        members.check_descriptions()?;
        let mut rates = Vec::new();
        for _ in 0..WARM_UP_STEPS {
            rates.push(members.commit(setup.warm_up_of(side) / WARM_UP_STEPS, None)?.per_second());
        }
        side.print(&format!("commits/s of the warm-up: {rates:.0?}"));
        Ok(members)
    }

    fn compare(&self, setup: &Setup, sides: &mut [Side], members: &mut [GroupMembers], is_judged: bool) -> Result<()> {
        for index in setup.order(sides.len()) {
            sides[index].turn(|side| self.measure(side, &mut members[index], None, is_judged))?;
        }
        let highest = sides.iter().filter_map(|side| spread(side.figures().values(HIGHEST_RATE)));
        let slower = highest.map(|rates| rates.median).reduce(f64::min).ok_or("no rate was measured")?;
        let rate = slower * f64::from(self.percent) / 100.0;
        for index in setup.order(sides.len()) {
            sides[index].turn(|side| self.measure(side, &mut members[index], Some(rate), is_judged))?;
        }
        Ok(())
    }

    fn measure(&self, side: &mut Side, members: &mut GroupMembers, rate: Option<f64>, is_judged: bool) -> Result<()> {
        let window = Duration::from_millis(self.window_ms.get().into());
        members.commit(window.mul_f64(LEAD_IN_SHARE), rate)?;
        let phase = if rate.is_some() { "fixed rate" } else { "highest rate" };
        let (commits, cpu) = side.phase(phase, || members.commit(window, rate))?;
        let cpu_micros = cpu.as_micros() as f64 / commits.requests() as f64;
        let if_judged = |required| if is_judged { required } else { Required::Nothing };
        if rate.is_some() {
            side.record("fixed rate: commits/s", Required::Nothing, commits.per_second());
            side.record("fixed rate: p50 in ms", Required::Nothing, commits.percentile_ms(50.0));
            side.record("fixed rate: p99 in ms", if_judged(Required::Lower), commits.percentile_ms(99.0));
            side.record("fixed rate: CPU time of one in us", Required::Nothing, cpu_micros);
        } else {
            side.record(HIGHEST_RATE, if_judged(Required::Higher), commits.per_second());
            side.record("highest rate: p99 in ms", Required::Nothing, commits.percentile_ms(99.0));
            side.record("highest rate: CPU time of one in us", Required::Nothing, cpu_micros);
        }
        members.check_offsets()
    }
}
