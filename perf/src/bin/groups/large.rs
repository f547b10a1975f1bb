//! The scenario `large`: many members join one group together, and then one more joins.

use crate::figures::Required;
use crate::setup::Setup;
use crate::side::{Side, report};
use base::{SortedMap, SortedSet};
use harness::Result;
use perf::committed::CommittedReader;
use perf::loads::group_members::{GROUP_LOG, GROUP_LOG_PARTITIONS, GroupMembers, SubscribedTopics};
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::time::Duration;
use wire::{Decoder, GroupRecordKey};

#[derive(clap::Args)]
#[command(next_help_heading = "Options of large")]
pub struct LargeOptions {
    /// The members that join together
    #[arg(long, default_value = "1000", default_value_if("quick", "true", "10"))]
    members: NonZeroUsize,
    /// The partitions that they subscribe to
    #[arg(long, default_value_t = 10_000, default_value_if("quick", "true", "50"))]
    partitions: usize,
    /// The members start one after the other during so many milliseconds
    #[arg(long, default_value_t = 0)]
    spread_ms: u32,
}

impl LargeOptions {
    /// Returns what misses its requirement.
    pub fn run(&self, setup: &Setup) -> Result<Vec<String>> {
        if self.partitions <= self.members.get() {
            return Err("--partitions must be above --members, so that every member gets a partition".into());
        }
        println!("large: {} members on {} partitions", self.members, self.partitions);
        let mut sides = setup.start_sides()?;
        let mut topics = Vec::new();
        for side in &mut sides {
            let created = Rc::new(side.turn(|side| SubscribedTopics::create(side.address(), self.partitions))?);
            if side.is_kafka() && !setup.warm_up_of(side).is_zero() {
                side.turn(|side| self.join_all(setup, side, &created, "warm-up".to_owned()))?;
                side.discard_figures();
                side.print("has ended its warm-up");
            }
            topics.push(created);
        }
        for (number, index) in setup.order(sides.len()).enumerate() {
            let group_id = format!("large-{}", number / sides.len());
            sides[index].turn(|side| {
                let mut members = self.join_all(setup, side, &topics[index], group_id)?;
                join_one_more(side, &mut members)
            })?;
        }
        Ok(report("large", &mut sides))
    }

    fn join_all(
        &self,
        setup: &Setup,
        side: &mut Side,
        topics: &Rc<SubscribedTopics>,
        group_id: String,
    ) -> Result<GroupMembers> {
        let connections = setup.connections_for(self.members.get() + 1);
        let mut members = GroupMembers::connect(side.address(), topics, [group_id], connections)?;
        members.add(self.members.get(), Duration::from_millis(self.spread_ms.into()))?;
        let (time, cpu) = side.phase("all join", || members.stabilize())?;
        side.record("all join: stable after s", Required::NoLonger, time.as_secs_f64());
        side.record_ms("all join: CPU time in ms", Required::Lower, cpu);
        let (time, _) = side.phase("ConsumerGroupDescribe", || members.check_descriptions())?;
        side.record_ms("ConsumerGroupDescribe in ms", Required::Nothing, time);
        side.phase("ListGroups", || members.check_list())?;
        Ok(members)
    }
}

fn join_one_more(side: &mut Side, members: &mut GroupMembers) -> Result<()> {
    let mut log = CommittedReader::new(side.address(), GROUP_LOG, GROUP_LOG_PARTITIONS.into())?;
    log.read(|_| ())?;
    let revocations = members.revocations();
    members.add(1, Duration::ZERO)?;
    let (time, _) = side.phase("one more joins", || members.stabilize())?;
    side.phase("ConsumerGroupDescribe", || members.check_descriptions())?;
    side.record("one more: stable after s", Required::Nothing, time.as_secs_f64());
    side.record("one more: moved partitions", Required::Nothing, (members.revocations() - revocations) as f64);
    count_new_records(side, &mut log)
}

fn count_new_records(side: &mut Side, log: &mut CommittedReader) -> Result<()> {
    let mut by_type = SortedMap::<&str, u32>::new();
    let mut bytes = 0;
    let mut with_new_target = SortedSet::new();
    let mut updated_members = Vec::new();
    log.read(|record| {
        let key = record.key.unwrap_or_default();
        let decoded = GroupRecordKey::decode(&mut Decoder::new(key));
        let name = decoded.as_ref().map_or("unknown", GroupRecordKey::name);
        match decoded {
            Ok(GroupRecordKey::ConsumerGroupTargetAssignmentMember(key)) => {
                with_new_target.insert(key.member_id);
            }
            Ok(GroupRecordKey::ConsumerGroupCurrentMemberAssignment(key)) => updated_members.push(key.member_id),
            _ => {}
        }
        *by_type.entry(name).or_default() += 1;
        bytes += key.len() + record.value.unwrap_or_default().len();
    })?;
    let records = f64::from(by_type.values().sum::<u32>());
    let only_epoch = updated_members.iter().filter(|id| !with_new_target.contains(*id)).count() as f64;
    side.record("one more: records of changes", Required::Nothing, records - only_epoch);
    side.record("one more: records of only an epoch", Required::Nothing, only_epoch);
    side.record("one more: records", Required::Lower, records);
    for (name, count) in by_type {
        side.print(&format!("{count:8} with {name}"));
    }
    side.record("one more: bytes of keys and values", Required::Nothing, bytes as f64);
    Ok(())
}
