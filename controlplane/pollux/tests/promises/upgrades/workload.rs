//! Fills a node with everything that its media format can hold.

use super::requests::*;
use super::{contents, paged};
use crate::common::{Running, until};
use base::{ProducerEpoch, ProducerId, Sequence, WallMillis};
use batch::{BatchBuilder, BatchProducer, Codec, HeaderView};
use harness::topics::{change_setting, delete_topic, prepare_topic};
use perf::client::Connection;
use wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::messages::{DeleteRecordsRequest, EndTxnRequest, IncrementalAlterConfigsRequest, OffsetCommitRequest};

/// The first media formats with compacted logs, with transactions, with state in pages, and with remote records.
const COMPACTION_FROM: u32 = 2;
pub const TRANSACTIONS_FROM: u32 = 3;
const PAGES_FROM: u32 = 4;
pub const TIERING_FROM: u32 = 5;
/// The topic whose older records are only in the object store.
pub const TIERED: &str = "tiered";
/// The name of a topic and of a transaction that is left open in it.
pub const OPEN: &str = "left-open";
/// The topic of the idempotent producer.
pub const IDEMPOTENT: &str = "idempotent";
/// The timestamp of the first record.
pub const BEGIN: i64 = 1_700_000_000_000;
/// Milliseconds that no test outlives.
const FOR_EVER: &str = "9000000000000";

pub struct Workload<'a> {
    node: &'a Running,
    client: Connection,
    /// The number of the last record. Each record has another value and timestamp.
    serial: i64,
}

impl Workload<'_> {
    /// The first run of a node. Its records are in checkpoints when the second run begins.
    pub fn first_run(node: &Running, format: u32, aborts: usize) {
        let mut workload = Workload { node, client: node.client(), serial: 0 };
        workload.create("plain", 3, &[("max.message.bytes", "2000000")]);
        workload.create("with.settings_1", 2, &[("segment.ms", "5000"), ("retention.bytes", "123456789")]);
        workload.create("compressed", 1, &[]);
        workload.create("trimmed", 1, &[("segment.ms", "5000")]);
        workload.create("deleted", 1, &[]);
        workload.create(IDEMPOTENT, 1, &[]);
        workload.send("deleted", 0, &[100, 20_000]);
        if format >= TRANSACTIONS_FROM {
            workload.create("transactions", 2, &[]);
        }
        workload.write_records(format);
        workload.send("plain", 1, &[1_200_000]);
        if format >= COMPACTION_FROM {
            workload.compact();
        }
        if format >= PAGES_FROM {
            workload.create(paged::TOPIC, 1, &[("segment.ms", "1")]);
            paged::write(&mut workload.client, aborts);
        }
        if format >= TIERING_FROM {
            let settings = [
                ("remote.storage.enable", "true"),
                ("local.retention.bytes", "1"),
                ("internal.segment.bytes", "16384"),
            ];
            workload.create(TIERED, 1, &settings);
            workload.write_tiered();
            workload.delete_records(TIERED, 1);
        }
    }

    /// After a kill, the changes of the second run are only in the journal.
    pub fn second_run(node: &Running, format: u32) {
        let mut workload = Workload { node, client: node.client(), serial: 1000 };
        delete_topic(node.address(), "deleted").expect("deleted");
        workload.create("late", 2, &[("message.timestamp.type", "LogAppendTime")]);
        change_setting(node.address(), "with.settings_1", "retention.bytes", "987654321").expect("changed");
        workload.change_broker_setting();
        workload.write_records(format);
        workload.send("late", 0, &[50, 17_000]);
        if format >= COMPACTION_FROM {
            workload.send_keyed("key-0", Some(b"not cleaned yet"));
        }
        if format >= TIERING_FROM {
            workload.write_tiered();
        }
        if format >= TRANSACTIONS_FROM {
            workload.create(OPEN, 1, &[]);
            workload.transaction(OPEN, &[(OPEN, 0)], None);
            workload.send(OPEN, 0, &[30]);
        }
    }

    /// Some state of each kind, for a namespace that is filled afterwards.
    pub fn before_filling(node: &Running, format: u32) {
        let mut workload = Workload { node, client: node.client(), serial: 0 };
        workload.create("plain", 3, &[]);
        workload.commit_offsets("readers", 1);
        if format >= COMPACTION_FROM {
            workload.compact();
        }
        if format >= TRANSACTIONS_FROM {
            workload.transaction("payments", &[("plain", 0), ("plain", 1)], Some(true));
            workload.transaction("refunds", &[("plain", 0), ("plain", 2)], Some(false));
        }
    }

    fn write_records(&mut self, format: u32) {
        for index in 0..3 {
            self.send("plain", index, &[0, 10, 700, 5000, 40_000, 300]);
        }
        self.send("with.settings_1", 0, &[100; 8]);
        for codec in Codec::ALL {
            let mut batch = self.batch(&[20, 3000, 60_000]);
            produce(&mut self.client, "compressed", 0, &batch.compression(codec.into()).build(), None);
        }
        let last = self.send("trimmed", 0, &[100, 30_000, 100, 100, 100, 100, 100, 30_000, 100, 100]);
        self.delete_records("trimmed", last - 2);
        let producer = init_producer(&mut self.client, None);
        for sequence in [0, 2, 4] {
            let mut batch = self.batch(&[40, 50]);
            batch.producer(stamp(producer.producer_id, producer.producer_epoch, sequence));
            produce(&mut self.client, IDEMPOTENT, 0, &batch.build(), None);
        }
        self.commit_offsets("readers", last / 3);
        self.commit_offsets(&format!("group-{last}"), 1);
        if format >= TRANSACTIONS_FROM {
            let both = [("transactions", 0), ("transactions", 1)];
            self.transaction("payments", &both, Some(true));
            self.transaction("refunds", &both, Some(false));
            self.transaction("payments", &both[..1], Some(true));
        }
    }

    /// Only the last record stays local.
    fn write_tiered(&mut self) {
        self.send(TIERED, 0, &[5000; 4]);
        self.transaction("refunds", &[(TIERED, 0)], Some(false));
        self.transaction("payments", &[(TIERED, 0)], Some(true));
        let last = self.send(TIERED, 0, &[10_000; 2]);
        until("the local deletion", || {
            (list_offset(&mut self.client, TIERED, 0, EARLIEST_LOCAL) == last).then_some(())
        });
    }

    fn create(&self, topic: &str, partitions: i32, settings: &[(&str, &str)]) {
        let settings = [&[("retention.ms", "-1")], settings].concat();
        prepare_topic(self.node.address(), topic, partitions, &settings).expect("created");
    }

    fn next_timestamp(&mut self) -> WallMillis {
        self.serial += 1;
        WallMillis(BEGIN + 1000 * self.serial)
    }

    /// Records with values of these sizes. The values compress well, but differ in each block.
    fn batch(&mut self, sizes: &[usize]) -> BatchBuilder {
        let mut batch = BatchBuilder::new();
        for size in sizes {
            let (timestamp, serial) = (self.next_timestamp(), self.serial);
            let lines =
                (0..).flat_map(|line| format!("{:.<1000}", format!("record {serial} line {line}")).into_bytes());
            let value: Vec<u8> = lines.take(*size).collect();
            let key = (serial % 3 != 0).then(|| format!("key-{serial}"));
            let headers =
                [HeaderView { key: b"origin", value: Some(b"test") }, HeaderView { key: b"empty", value: None }];
            batch.append(timestamp, key.as_deref().map(str::as_bytes), Some(&value), &headers[..serial as usize % 3]);
        }
        batch
    }

    /// Sends a batch for each size. Returns the last offset.
    fn send(&mut self, topic: &str, index: i32, sizes: &[usize]) -> i64 {
        let mut last = -1;
        for size in sizes {
            let batch = self.batch(&[*size]).build();
            last = produce(&mut self.client, topic, index, &batch, None);
        }
        last
    }

    fn send_keyed(&mut self, key: &str, value: Option<&[u8]>) {
        let batch = BatchBuilder::new().append(self.next_timestamp(), Some(key.as_bytes()), value, &[]).build();
        produce(&mut self.client, "compacted", 0, &batch, None);
    }

    /// Lets the cleaner make one pass, and no other one in any later run.
    fn compact(&mut self) {
        const LAG: &str = "min.compaction.lag.ms";
        let settings =
            [("cleanup.policy", "compact"), ("segment.ms", "5000"), ("delete.retention.ms", FOR_EVER), (LAG, FOR_EVER)];
        self.create("compacted", 1, &settings);
        self.send_keyed("only once", Some(b"kept"));
        for number in 0..24 {
            let value = format!("value {number}");
            self.send_keyed(&format!("key-{}", number % 4), (number != 13).then_some(value.as_bytes()));
        }
        self.send_keyed("key-3", None);
        (0..7).for_each(|number| self.send_keyed(&format!("last-{number}"), Some(b"rolls the segment")));
        let sent = contents::records(&mut self.client, "compacted", 0, 0).len();
        change_setting(self.node.address(), "compacted", LAG, "0").expect("changed");
        until("a pass", || (contents::records(&mut self.client, "compacted", 0, 0).len() < sent).then_some(()));
        change_setting(self.node.address(), "compacted", LAG, FOR_EVER).expect("changed");
    }

    /// Without `committed`, the transaction stays open.
    fn transaction(&mut self, name: &str, partitions: &[(&str, i32)], committed: Option<bool>) {
        let producer = init_producer(&mut self.client, Some(name));
        let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);
        for (topic, index) in partitions {
            let batch =
                self.batch(&[60, 70]).producer(stamp(producer_id, producer_epoch, 0)).transactional(true).build();
            produce(&mut self.client, topic, *index, &batch, Some(name));
        }
        let Some(committed) = committed else { return };
        let transactional_id = name.into();
        let request = EndTxnRequest { transactional_id, producer_id, producer_epoch, committed, ..Default::default() };
        insist(&mut self.client, 5, &request, |it| it.error_code);
        contents::wait_for_transaction(&mut self.client, name);
    }

    fn delete_records(&mut self, topic: &str, offset: i64) {
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset, ..Default::default() }];
        let topics = vec![DeleteRecordsTopic { name: topic.into(), partitions, ..Default::default() }];
        let request = DeleteRecordsRequest { topics, timeout_ms: 30_000, ..Default::default() };
        insist(&mut self.client, 2, &request, |it| it.topics[0].partitions[0].error_code);
    }

    fn commit_offsets(&mut self, group: &str, offset: i64) {
        find_coordinator(&mut self.client, group, GROUP_KEY);
        let partition = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_offset: offset + i64::from(partition_index),
            committed_metadata: Some(format!("note {offset}").as_str().into()),
            ..Default::default()
        };
        let partitions = (0..3).map(partition).collect();
        let topics = vec![OffsetCommitRequestTopic { name: "plain".into(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest {
            group_id: group.into(),
            generation_id_or_member_epoch: -1,
            topics,
            ..Default::default()
        };
        insist(&mut self.client, 8, &request, |it| it.topics[0].partitions[0].error_code);
    }

    fn change_broker_setting(&mut self) {
        let (name, value) = ("message.max.bytes".into(), Some("1500000".into()));
        let configs = vec![AlterableConfig { name, value, ..Default::default() }];
        let resource = AlterConfigsResource {
            resource_type: contents::BROKER_RESOURCE,
            resource_name: "1".into(),
            configs,
            ..Default::default()
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        insist(&mut self.client, 1, &request, |it| it.responses[0].error_code);
    }
}

pub fn stamp(id: i64, epoch: i16, sequence: i32) -> BatchProducer {
    BatchProducer { id: ProducerId(id), epoch: ProducerEpoch(epoch), base_sequence: Some(Sequence(sequence)) }
}
