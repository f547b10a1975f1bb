//! Reads the link of one node, and tells the ledger what the coordinators write and load.

use crate::processes::LinkWatcher;
use base::{GROUP_TOPIC, NodeId, TopicId};
use batch::{BatchView, Batches};
use link::{InternalAppendRefusal, ToControlPlane, ToDataplane};
use wire::{Decoder, GroupRecordKey, GroupRecordValue};
use workloads::Checked;
use workloads::groups::{ModelGroup, SharedLedger};

#[derive(Debug)]
pub struct CoordinatorWatcher {
    node: NodeId,
    ledger: SharedLedger,
    group_topic: Option<TopicId>,
    /// The id of the last append with a conversion.
    conversion: Option<u64>,
}

impl CoordinatorWatcher {
    pub fn new(node: NodeId, ledger: SharedLedger) -> CoordinatorWatcher {
        CoordinatorWatcher { node, ledger, group_topic: None, conversion: None }
    }

    /// A conversion deletes the group of one kind, and then writes classic members in the other.
    fn on_append(&mut self, id: u64, batch: &BatchView<'_>) {
        if batch.is_control() {
            return;
        }
        let ledger = &mut *self.ledger.lock();
        ledger.writes.last_node = Some(self.node);
        let mut is_deleted = false;
        for record in batch.records().expect("the batch is not compressed") {
            let record = record.expect("the record is whole");
            let key = GroupRecordKey::decode(&mut Decoder::new(record.key.unwrap_or_default())).expect("a valid key");
            let decode = |value| GroupRecordValue::decode(key.id(), &mut Decoder::new(value)).expect("a valid value").0;
            let value = record.value.map(decode);
            tracing::debug!(id, "RECORD {key:?} {value:?}");
            match (key, value) {
                (GroupRecordKey::GroupMetadata(key), None) => is_deleted |= key.group == ModelGroup::Migrating.id(),
                (GroupRecordKey::ConsumerGroupMetadata(key), None) => {
                    is_deleted |= key.group_id == ModelGroup::Migrating.id()
                }
                (_, Some(GroupRecordValue::GroupMetadata(group))) if is_deleted && !group.members.is_empty() => {
                    is_deleted = false;
                    self.conversion = Some(id);
                    ledger.writes.downgrades += 1;
                    ledger.situations.count("downgrades of a group with members");
                }
                (_, Some(GroupRecordValue::GroupMetadata(group))) if !group.members.is_empty() => {
                    ledger.situations.count("generations of a classic group with members");
                }
                (_, Some(GroupRecordValue::ConsumerGroupMemberMetadata(member)))
                    if is_deleted && member.classic_member_metadata.is_some() =>
                {
                    is_deleted = false;
                    self.conversion = Some(id);
                    ledger.writes.upgrades += 1;
                    ledger.situations.count("upgrades of a group with members");
                }
                (GroupRecordKey::ConsumerGroupCurrentMemberAssignment(_), _)
                | (GroupRecordKey::StreamsGroupCurrentMemberAssignment(_), _) => ledger.writes.assignments += 1,
                _ => {}
            }
        }
    }
}

impl LinkWatcher for CoordinatorWatcher {
    fn on_received(&mut self, message: &ToControlPlane) -> Checked<()> {
        let situations = &mut self.ledger.lock().situations;
        match message {
            ToControlPlane::InternalAppended { id, result: Err(refusal) } => {
                tracing::debug!(id, ?refusal, "RECORD append fails");
                let is_refused = *refusal != InternalAppendRefusal::Unknown;
                situations.count(if is_refused { "appends refused" } else { "appends with an unknown end" });
                situations.count_if(is_refused && self.conversion == Some(*id), "conversions whose append was refused");
            }
            ToControlPlane::InternalRead { result: Ok(slice), .. } => {
                let batches: Vec<_> = Batches::new(&slice.batches).map_while(Result::ok).collect();
                let has_gap = batches.windows(2).any(|pair| pair[0].next_offset() < pair[1].base_offset());
                situations.count_if(has_gap, "reads of a compacted log");
            }
            _ => {}
        }
        Ok(())
    }

    fn on_sent(&mut self, message: &ToDataplane) -> Checked<()> {
        match message {
            ToDataplane::Assignments(part) => {
                let own = part.assignments.iter().find(|one| one.topic_name == GROUP_TOPIC);
                self.group_topic = self.group_topic.or(own.map(|one| one.partition.topic));
            }
            ToDataplane::InternalAppend(append) if self.group_topic == Some(append.partition.topic) => {
                for batch in Batches::new(&append.batches) {
                    self.on_append(append.id, &batch.expect("a coordinator appends whole batches"));
                }
            }
            ToDataplane::InternalRead(read) if read.offset.0 == 0 && self.group_topic == Some(read.partition.topic) => {
                let ledger = &mut *self.ledger.lock();
                let has_moved =
                    ledger.coordinators.insert(read.partition, self.node).is_some_and(|old| old != self.node);
                ledger.situations.count_if(has_moved, "coordinators that moved to another node");
                ledger.situations.count_if(ledger.owners.has_revocation(), "loads during a revocation");
            }
            _ => {}
        }
        Ok(())
    }

    fn on_link_ended(&mut self) {
        self.conversion = None;
    }
}
