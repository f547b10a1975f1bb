//! The scenario `many`: what many small groups cost while they send heartbeats, and when a broker loads them.

use crate::figures::Required;
use crate::setup::Setup;
use crate::side::{Side, report};
use harness::usage::proportional_bytes;
use harness::{NODE_PATIENCE, Result, process};
use perf::loads::group_members::{GroupMembers, SubscribedTopics};
use std::num::NonZeroUsize;
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

const MIB: f64 = (1 << 20) as f64;

#[derive(clap::Args)]
#[command(next_help_heading = "Options of many")]
pub struct ManyOptions {
    /// The number of groups
    #[arg(long, default_value = "10000", default_value_if("quick", "true", "10"))]
    groups: NonZeroUsize,
}

impl ManyOptions {
    /// Returns what misses its requirement.
    pub fn run(&self, setup: &Setup) -> Result<Vec<String>> {
        println!("many: {} groups of {} members", self.groups, setup.group_size());
        let mut sides = setup.start_sides()?;
        let mut members = Vec::new();
        for side in &mut sides {
            members.push(side.turn(|side| self.form_groups(setup, side))?);
        }
        for index in setup.order(sides.len()) {
            sides[index].turn(|side| measure_heartbeats(side, &mut members[index], setup.heartbeat_interval()))?;
        }
        // The restarts come last, because they discard the code that Kafka's JVM has compiled.
        for index in setup.order(sides.len()) {
            sides[index].turn(|side| side.measure_restart().and_then(|()| check(side, &members[index])))?;
        }
        for (side, members) in sides.iter_mut().zip(&mut members) {
            side.turn(|side| {
                members.reconnect()?;
                side.phase("heartbeats after the load", || members.stabilize())
            })?;
        }
        Ok(report("many", &mut sides))
    }

    fn form_groups(&self, setup: &Setup, side: &mut Side) -> Result<GroupMembers> {
        let topics = Rc::new(SubscribedTopics::create(side.address(), setup.group_partitions())?);
        let ids = (0..self.groups.get()).map(|number| format!("group-{number}"));
        let connections = setup.connections_for(self.groups.get().saturating_mul(setup.group_size()));
        let mut members = GroupMembers::connect(side.address(), &topics, ids, connections)?;
        let used_before = used_mib(side)?;
        members.add(setup.group_size(), setup.heartbeat_interval())?;
        let (time, cpu) = side.phase("all join", || members.stabilize())?;
        side.record("all join: stable after s", Required::Nothing, time.as_secs_f64());
        side.record_ms("all join: CPU time in ms", Required::Nothing, cpu);
        side.phase("all commit", || members.commit(Duration::ZERO, None))?;
        check(side, &members)?;
        side.record("growth of live heap or PSS in MiB", Required::Nothing, used_mib(side)? - used_before);
        // The joining has done a part of the warm-up.
        let warm_up = setup.warm_up_of(side) / 2;
        side.phase("heartbeats", || members.keep_alive(warm_up))?;
        Ok(members)
    }
}

fn measure_heartbeats(side: &mut Side, members: &mut GroupMembers, window: Duration) -> Result<()> {
    let (heartbeats, cpu) = side.phase("heartbeats", || members.keep_alive(window))?;
    side.record("heartbeats/s", Required::Nothing, heartbeats.per_second());
    side.record(
        "CPU time of a heartbeat in us",
        Required::Lower,
        cpu.as_micros() as f64 / heartbeats.requests() as f64,
    );
    side.record("p99 of a heartbeat in ms", Required::Nothing, heartbeats.percentile_ms(99.0));
    side.record("memory (PSS) in MiB", Required::Lower, proportional_bytes(&side.pids()?)? as f64 / MIB);
    let (time, _) = side.phase("ListGroups", || members.check_list())?;
    side.record_ms("ListGroups in ms", Required::Nothing, time);
    Ok(())
}

fn check(side: &mut Side, members: &GroupMembers) -> Result<()> {
    side.phase("ConsumerGroupDescribe", || members.check_descriptions())?;
    side.phase("OffsetFetch", || members.check_offsets())?;
    Ok(())
}

/// All memory of Pollux, or the objects that remain in Kafka's heap after a full garbage collection.
fn used_mib(side: &Side) -> Result<f64> {
    let pids = side.pids()?;
    if !side.is_kafka() {
        return Ok(proportional_bytes(&pids)? as f64 / MIB);
    }
    let mut command = Command::new("jcmd");
    command.arg(pids.first().ok_or("Kafka has no process")?.to_string()).arg("GC.class_histogram");
    let finished = process::run(command, "jcmd", b"", NODE_PATIENCE)?;
    let total = finished.out.lines().find_map(|line| line.strip_prefix("Total")?.split_whitespace().last());
    Ok(total.ok_or_else(|| format!("jcmd has printed no total: {}", finished.err))?.parse::<f64>()? / MIB)
}
