//! Share consumers that ask for too much. The node must keep its limits, and give back what they held.

use super::behaved::RegularClient;
use super::{MIB, PATIENCE, held};
use crate::cases::traps::groups::coordinated;
use crate::differential::encoder::{Chosen, encode};
use crate::raw::RawConnection;
use crate::raw_share::{RawShareConsumer, start_at_zero, wait_for_coordinators};
use crate::transactional::{error_codes, insist};
use crate::{Result, topics, wait};
use base::Uuid;
use harness::subject::Pollux;
use harness::{BrokerOptions, BrokerProcess};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::time::Duration;
use wire::{ApiKey, ErrorCode};

const TOPIC: &str = "queue";
const PARTITIONS: i32 = 50;
/// In partition 0.
const RECORDS: i64 = 10;
const SESSIONS_MAX: usize = 100;
const BUDGET: u64 = MIB;
/// A core refuses loads once it has reached its part of the budget, so its last load may pass that part.
const OVERDRAFT_MAX: u64 = BUDGET / 10;
/// The longest wait of the client that behaves.
const LONGEST: Duration = Duration::from_secs(10);
const RESIDENT_GROWTH_MAX: u64 = 200 * MIB;
const ACKNOWLEDGED: i8 = 2;
const AVAILABLE: i8 = 0;

/// Share consumers with huge ranges of offsets, and with very many partitions, sessions and groups
#[derive(Clone, Debug, clap::Args)]
pub struct ShareFlood {
    /// Share groups with 50 partitions each
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(20..))]
    groups: u32,
    /// Partitions or ranges in one request
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(i32).range(100..))]
    elements: i32,
}

impl ShareFlood {
    pub fn run(&self, own: Vec<String>) -> Result<()> {
        let mut target = Target::start(own)?;
        let behaved = RegularClient::start(target.node.address())?;
        let before = held(&target.node)?;
        self.flood(&mut target).map_err(|fault| format!("{fault}\n{}", target.node.log_tail()))?;
        let after = held(&target.node)?;
        after.expect_same_processes(&before, &target.node)?;
        let rounds = behaved.finish()?;
        println!("resident {} MiB, then {} MiB", before.resident / MIB, after.resident / MIB);
        println!("the client that behaves: {}", rounds.told());
        if rounds.quantile(1.0) > LONGEST {
            return Err("the client that behaves was kept waiting".into());
        }
        if after.resident > before.resident + RESIDENT_GROWTH_MAX {
            return Err("the node has taken too much memory".into());
        }
        target.node.stop()?;
        println!("nothing was harmed");
        Ok(())
    }

    fn flood(&self, target: &mut Target) -> Result<()> {
        target.huge_acknowledgements(self.elements.into())?;
        target.huge_stored_ranges()?;
        target.many_partitions(self.elements)?;
        target.many_sessions()?;
        target.many_groups(self.groups)?;
        let mut last = target.consumer_of_new_group("afterwards", 1)?;
        last.acquire()?;
        last.accept(0..=RECORDS - 1, ErrorCode::None)
    }
}

struct Target {
    node: Pollux,
    raw: RawConnection,
    topic_id: Uuid,
}

impl Target {
    fn start(mut own: Vec<String>) -> Result<Target> {
        own.push(format!("share_budget={}MiB", BUDGET / MIB));
        let limits = ["group.share.max.share.sessions", "group.share.max.size"];
        let settings = limits.map(|name| (name.to_owned(), SESSIONS_MAX.to_string())).into();
        let node = Pollux::start_new(&BrokerOptions { own, settings, ..BrokerOptions::default() })?;
        let mut raw = RawConnection::new(node.address());
        let topic_id = topics::create(&mut raw, TOPIC, PARTITIONS, &[])?;
        wait_for_coordinators(&mut raw)?;
        coordinated(&mut raw, "any")?;
        let mut target = Target { node, raw, topic_id };
        target.ask(ApiKey::Produce, &json!([null, -1, 9000, [[TOPIC, TOPIC, [[0, { "Count": RECORDS }]]]]]))?;
        Ok(target)
    }

    fn ask(&mut self, api: ApiKey, body: &Value) -> Result<Value> {
        let chosen = Chosen { topic_ids: [(TOPIC.to_owned(), self.topic_id)].into(), ..Chosen::default() };
        let version = api.stable_versions().max;
        answered(self.raw.exchange(api, version, &encode(api, version, body, &chosen)?)?)
    }

    fn consumer_of_new_group(&mut self, group: &str, partitions: i32) -> Result<RawShareConsumer> {
        insist(&mut self.raw, 0, start_at_zero(group, TOPIC, 0..partitions))?;
        Ok(RawShareConsumer::new(self.node.address(), group, "m", self.topic_id))
    }

    /// A refused acknowledgement changes nothing, so the consumer can still accept its records.
    fn huge_acknowledgements(&mut self, ranges: i64) -> Result<()> {
        let mut consumer = self.consumer_of_new_group("ranges", 1)?;
        consumer.acquire()?;
        consumer.accept(0..=i64::MAX, ErrorCode::InvalidRequest)?;
        consumer.accept(i64::MIN..=i64::MAX, ErrorCode::InvalidRequest)?;
        consumer.accept(i64::MAX..=i64::MAX, ErrorCode::InvalidRequest)?;
        consumer.accept_ranges((0..ranges).map(|offset| offset..=offset), ErrorCode::InvalidRequest)?;
        consumer.accept(0..=RECORDS - 1, ErrorCode::None)
    }

    /// The coordinator may refuse such a state. If it stores it, the leader has to load it or to refuse it.
    fn huge_stored_ranges(&mut self) -> Result<()> {
        let ranges = [[0, i64::MAX], [5, 1 << 40], [i64::MAX, i64::MAX], [i64::MIN, i64::MAX], [9, 2]];
        for [first, last] in ranges {
            for state in [AVAILABLE, ACKNOWLEDGED, i8::MAX] {
                let group = format!("stored {first} {last} {state}");
                let mut consumer = self.consumer_of_new_group(&group, 1)?;
                for batch in [json!([first, last, state, i16::MAX]), json!([6, 7, AVAILABLE, 1])] {
                    let partition = json!([0, i32::MAX, 0, 0, i32::MAX, [batch]]);
                    self.ask(ApiKey::WriteShareGroupState, &json!([group, [[TOPIC, [partition]]]]))?;
                }
                answered(consumer.fetch(0..1, 50)?)?;
                self.ask(ApiKey::DescribeShareGroupOffsets, &json!([[[group, null]]]))?;
            }
        }
        Ok(())
    }

    /// Each request adds partitions that do not exist to one session.
    fn many_partitions(&mut self, count: i32) -> Result<()> {
        let mut consumer = self.consumer_of_new_group("partitions", PARTITIONS)?;
        for round in 0..3 {
            if error_codes(&answered(consumer.fetch(round * count..(round + 1) * count, 0)?)?).is_empty() {
                return Err("partitions that do not exist get no error".into());
            }
        }
        Ok(())
    }

    fn many_sessions(&mut self) -> Result<()> {
        self.wait_for_no_sessions()?;
        let mut consumers = Vec::new();
        for number in 0..2 * SESSIONS_MAX {
            let mut consumer = RawShareConsumer::new(self.node.address(), "ranges", &number.to_string(), self.topic_id);
            let expected = if number < SESSIONS_MAX { ErrorCode::None } else { ErrorCode::ShareSessionLimitReached };
            let told = consumer.fetch(0..1, 0)?;
            if told["answer"]["ErrorCode"] != expected.code() {
                return Err(format!("session {number} should get {expected:?}, and is answered with {told}").into());
            }
            consumers.push(consumer);
        }
        drop(consumers);
        self.wait_for_no_sessions()
    }

    /// The newest groups keep their sessions, and want more share partitions than the budget holds.
    fn many_groups(&mut self, count: u32) -> Result<()> {
        let mut consumers = VecDeque::new();
        for number in 0..count {
            let mut consumer = self.consumer_of_new_group(&format!("group-{number}"), PARTITIONS)?;
            answered(consumer.fetch(0..PARTITIONS, 5)?)?;
            consumers.push_front(consumer);
            consumers.truncate(SESSIONS_MAX / 2);
        }
        wait::until("a load that the budget refuses", PATIENCE, || {
            Ok((self.node.metric("pollux_share_partition_loads_refused_total")? > 0.0).then_some(()))
        })?;
        let used = self.node.metric("pollux_share_used_bytes")?;
        println!("the share partitions of {count} groups use {used} bytes, with a budget of {BUDGET}");
        if used > (BUDGET + OVERDRAFT_MAX) as f64 {
            return Err("the share partitions exceed their budget".into());
        }
        drop(consumers);
        wait::until("the memory of share partitions without sessions", PATIENCE, || {
            Ok((self.node.metric("pollux_share_used_bytes")? == 0.0).then_some(()))
        })
    }

    fn wait_for_no_sessions(&self) -> Result<()> {
        wait::until("the end of the sessions of closed connections", PATIENCE, || {
            Ok((self.node.metric("pollux_share_sessions")? == 0.0).then_some(()))
        })
    }
}

fn answered(told: Value) -> Result<Value> {
    if told.get("answer").is_some() { Ok(told) } else { Err(format!("a request has no response: {told}").into()) }
}
