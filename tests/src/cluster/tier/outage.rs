//! Stops the object store under load, and then the control plane.

use super::client::{Isolation, LAST_TIERED, LOCAL_START, TopicClient};
use super::setup::*;
use super::writer::Writer;
use crate::Result;
use crate::node::seaweed::Seaweed;
use crate::node::{BrokerProcess, ProcessesToKill};
use harness::cluster::eventually;
use harness::usage::PausedProcesses;
use std::time::{Duration, Instant};

const TOPIC: &str = "outage";
const AGE: &str = "pollux_tier_oldest_pending_segment_age_seconds";
/// More than the load writes in a second.
const KIB_A_SECOND: u64 = 256;
/// The store hangs. In an outage of this length, it is dead for the second half. Its restart takes 15 s.
const KILL_FROM_SECONDS: u64 = 10;
/// A write that takes longer has waited for the store, even on a busy machine.
const WRITE_TIME_MAX: Duration = Duration::from_secs(10);

pub fn outage(seconds: u64, seed: u64) -> Result<String> {
    let mut server = Seaweed::start_new()?;
    let store = server.node_settings("outage");
    with_node(&store, 128 + seconds * KIB_A_SECOND / 1024, |node| {
        create_topic(node.address(), TOPIC, SMALL_SEGMENT, &[KEEP_NO_COPY])?;
        let mut client = TopicClient::new(&[node.address()], TOPIC);
        let mut writer = Writer::new(&[node.address()], TOPIC, SMALL_VALUE, seed)?;
        client.wait_for(LOCAL_START, writer.finish(SMALL_SEGMENT)?)?;

        let hanging = PausedProcesses::begin(server.pids())?;
        let stopped_at = writer.ledger().end();
        let half = Duration::from_secs(seconds) / 2;
        let slowest = write_for(&mut writer, half)?;
        let hanging = if seconds < KILL_FROM_SECONDS {
            Some(hanging)
        } else {
            server.stop()?;
            drop(hanging);
            None
        };
        let slowest = slowest.max(write_for(&mut writer, half)?);
        let rolled = writer.finish(SMALL_SEGMENT)?;
        ensure(writer.refusals() == 0, "batches were refused")?;
        ensure(slowest < WRITE_TIME_MAX, format!("a write took {slowest:?}"))?;
        let age = eventually(|| {
            Some(node.metric(AGE)?)
                .filter(|age| *age >= seconds as f64)
                .ok_or_else(|| format!("{AGE} stays low").into())
        })?;
        let passed = client.offset(LOCAL_START)?.max(client.offset(LAST_TIERED)?);
        ensure(
            passed <= stopped_at,
            format!("offset {passed} counts as copied, but the store stopped at {stopped_at}"),
        )?;
        writer.ledger().verify(&mut client, stopped_at..rolled, Isolation::Committed)?;

        match hanging {
            Some(paused) => drop(paused),
            None => server.start()?,
        }
        let back = Instant::now();
        client.wait_for(LOCAL_START, rolled)?;
        let caught_up = back.elapsed();
        eventually(|| ensure(node.metric(AGE)? == 0.0, format!("{AGE} does not return to 0")))?;
        let orphans = remove_orphans(node.address(), &store)?;

        // Nobody has fetched a remote record yet, so no cache has one. The paused supervisor restarts nothing.
        let _paused = PausedProcesses::begin(vec![node.supervisor()?])?;
        node.kill(ProcessesToKill::ControlPlane)?;
        writer.ledger().verify(&mut client, 0..writer.ledger().end(), Isolation::Committed)?;
        Ok(format!(
            "{} offsets were written in {seconds} s without the store, the slowest in {slowest:.0?}; the oldest segment \
             waited {age:.0} s; copying caught up in {caught_up:.1?} and left {orphans} orphans; all records were read \
             without the control plane",
            rolled - stopped_at
        ))
    })
}

/// Returns the longest time that a write took.
fn write_for(writer: &mut Writer, time: Duration) -> Result<Duration> {
    let began = Instant::now();
    let mut slowest = Duration::ZERO;
    while began.elapsed() < time {
        let sent = Instant::now();
        writer.write()?;
        slowest = slowest.max(sent.elapsed());
        std::thread::sleep(PACE);
    }
    Ok(slowest)
}
