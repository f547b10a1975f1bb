//! Scripts for what partitions do with transactions: transactional batches, markers, and reads with `read_committed`.

use super::fixtures::{GROUP_TOPIC, NO_SUCH_ID, NOWHERE, TIME, impostors, producer};
use crate::Result;
use crate::differential::script::Script;
use crate::transactional::TransactionProtocol::{Explicit, Implicit};
use crate::transactional::{
    LONGEST_TIMEOUT_MS, NamedTopic, RawProducer, TransactionProtocol, coordinator_partition, insist,
};
use base::WallMillis;
use batch::{BatchBuilder, Codec};
use wire::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest, WriteTxnMarkersRequest};

/// Joins the partitions of two requests about one topic.
fn joined(mut first: ProduceRequest, mut second: ProduceRequest) -> ProduceRequest {
    first.topic_data[0].partition_data.append(&mut second.topic_data[0].partition_data);
    first
}

/// The part of the script for Produce that has transactional batches.
pub fn produce(s: &mut Script<'_>) -> Result<()> {
    if s.version < 3 {
        return Ok(());
    }
    let topic = NamedTopic::create(s.raw, &s.name("transactional"), 8)?;
    let (writer, other) = (producer(s, "writer")?, producer(s, "other")?);
    s.send("not added", writer.produce(&topic, 1, 0))?;
    s.observe_state("not added: state", &writer)?;
    insist(s.raw, 3, writer.add_partitions(3, &[(topic.name(), &[0, 2, 3, 4])]))?;
    s.send("added", writer.produce(&topic, 0, 0))?;
    s.send("added, the next", writer.produce(&topic, 0, 1))?;
    s.send("added, a duplicate", writer.produce(&topic, 0, 0))?;
    s.send("added, a gap", writer.produce(&topic, 0, 5))?;
    s.send("added, acks 1", ProduceRequest { acks: 1, ..writer.produce(&topic, 0, 2) })?;
    s.send("added, compressed", writer.produce_batch(&topic, 0, writer.batch(3).compression(Codec::Gzip.into())))?;
    let mut plain = BatchBuilder::new();
    plain.append(WallMillis(TIME), None, Some(b"plain"), &[]);
    s.send("added, begins at 7", writer.produce(&topic, 2, 7))?;
    s.send("added, then begins at 0", writer.produce(&topic, 2, 0))?;
    s.send("without the transactional id", ProduceRequest { transactional_id: None, ..writer.produce(&topic, 0, 4) })?;
    s.send("an idempotent batch between", writer.produce_batch(&topic, 0, writer.batch(4).transactional(false)))?;
    s.send("a plain batch with the transactional id", writer.produce_batch(&topic, 0, &plain))?;
    s.send("added beside not added", joined(writer.produce(&topic, 3, 0), writer.produce(&topic, 5, 0)))?;
    s.send("added beside missing", joined(writer.produce(&topic, 3, 1), writer.produce(&topic, 99, 0)))?;
    s.send("plain beside not added", joined(writer.produce_batch(&topic, 3, &plain), writer.produce(&topic, 6, 0)))?;
    s.send("transactional, missing topic", writer.produce(&NamedTopic::new(NOWHERE, NO_SUCH_ID), 0, 0))?;
    s.send("two producers", joined(writer.produce(&topic, 4, 0), other.produce(&topic, 7, 0)))?;
    s.reconnect();
    for (who, impostor) in impostors(&writer).into_iter().filter(|(_, impostor)| impostor.id() >= 0) {
        s.send(&format!("{who}, before the first batch"), impostor.produce(&topic, 4, 0))?;
        s.send(&format!("{who}, after the first batch"), impostor.produce(&topic, 3, 2))?;
    }
    s.observe_state("transactional: state", &writer)?;
    writer.finish(s.raw, Explicit, true)?;
    for partition in 0..8 {
        s.observe(&format!("transactional: partition {partition}"), 12, topic.fetch(partition, 0))?;
    }
    late_batches(s)
}

/// A batch that arrives after its transaction has ended must not open a transaction that nobody ends (KIP-890).
fn late_batches(s: &mut Script<'_>) -> Result<()> {
    let topic = NamedTopic::create(s.raw, &s.name("late"), 1)?;
    for protocol in TransactionProtocol::BOTH {
        for end in ["commit", "abort", "fence"] {
            let label = format!("after {end}, {protocol:?}");
            let late = producer(s, &label)?;
            late.write(s.raw, protocol, (&topic, 0), 0)?;
            let next = match end {
                "fence" => RawProducer::start(s.raw, late.name(), LONGEST_TIMEOUT_MS)?,
                _ => late.finish(s.raw, protocol, end == "commit")?,
            };
            s.send(&format!("{label}, a duplicate"), late.produce(&topic, 0, 0))?;
            s.send(&format!("{label}, a late batch"), late.produce(&topic, 0, 1))?;
            s.observe_state(&format!("{label}: state"), &late)?;
            insist(s.raw, 3, next.add_partitions(3, &[(topic.name(), &[0])]))?;
            s.send(&format!("{label}, the next transaction begins at 1"), next.produce(&topic, 0, 1))?;
            s.send(&format!("{label}, the next transaction begins at 0"), next.produce(&topic, 0, 0))?;
            next.finish(s.raw, protocol, true)?;
        }
    }
    s.observe("late: the log", 12, topic.fetch(0, 0))
}

/// The offset after the last batch of `interleaved`.
const INTERLEAVED_END: i64 = 12;

/// A topic in which transactions of three producers overlap. The last one begins at offset 9 and is still open.
fn interleaved(s: &mut Script<'_>) -> Result<(NamedTopic, RawProducer)> {
    let topic = NamedTopic::create(s.raw, &s.name("interleaved"), 1)?;
    let (long, short, open) = (producer(s, "long")?, producer(s, "short")?, producer(s, "open")?);
    let (raw, to) = (&mut *s.raw, (&topic, 0));
    long.write(raw, Explicit, to, 0)?;
    short.write(raw, Implicit, to, 0)?;
    let short = short.finish(raw, Implicit, false)?;
    short.write(raw, Implicit, to, 0)?;
    long.write(raw, Explicit, to, 1)?;
    let short = short.finish(raw, Implicit, true)?;
    long.finish(raw, Explicit, false)?;
    long.write(raw, Explicit, to, 2)?;
    short.write(raw, Implicit, to, 0)?;
    open.write(raw, Implicit, to, 0)?;
    short.finish(raw, Implicit, true)?;
    long.finish(raw, Explicit, false)?;
    Ok((topic, open))
}

/// The part of the script for Fetch that reads transactions.
pub fn fetch(s: &mut Script<'_>) -> Result<()> {
    let (topic, open) = interleaved(s)?;
    for offset in 0..=INTERLEAVED_END + 1 {
        s.send(&format!("committed from {offset}"), topic.fetch(0, offset))?;
    }
    s.send("uncommitted", FetchRequest { isolation_level: 0, ..topic.fetch(0, 0) })?;
    s.send("committed, waits behind the stable offset", FetchRequest { max_wait_ms: 20, ..topic.fetch(0, 9) })?;
    open.finish(s.raw, Implicit, false)?;
    s.send("committed, after the last abort", topic.fetch(0, 9))?;
    Ok(())
}

/// The part of the script for ListOffsets that has transactions.
pub fn list_offsets(s: &mut Script<'_>) -> Result<()> {
    let (topic, open) = interleaved(s)?;
    let of = |timestamp: i64, isolation_level: i8| {
        let mut request = perf::topics::end_offsets(topic.name(), 1);
        request.topics[0].partitions[0].timestamp = timestamp;
        ListOffsetsRequest { isolation_level, ..request }
    };
    // Only the record behind the last stable offset is newer than the markers.
    let later = crate::recovery::client::wall() + 600_000;
    insist(s.raw, 12, open.produce_batch(&topic, 0, open.batch(1).append(WallMillis(later), None, None, &[])))?;
    for stage in ["open", "committed"] {
        for isolation in 0..=i8::from(s.version >= 2) {
            for (what, timestamp) in
                [("latest", -1), ("earliest", -2), ("largest", -3), ("marker", TIME + 1), ("later", later)]
            {
                let mut answer = s.prepare(s.version, of(timestamp, isolation))?;
                crate::differential::mask::hide_fields(&mut answer, &["Timestamp"]);
                s.note(&format!("{stage}, isolation {isolation}, {what}"), answer);
            }
        }
        open.finish(s.raw, Implicit, true)?;
    }
    Ok(())
}

/// The part of the script for DescribeProducers that has transactions.
pub fn describe_producers(s: &mut Script<'_>) -> Result<()> {
    let (topic, open) = interleaved(s)?;
    s.send("with an open transaction", topic.producers(0))?;
    open.finish(s.raw, Implicit, true)?;
    s.send("after its commit", topic.producers(0))?;
    Ok(())
}

fn with_epochs(
    mut request: WriteTxnMarkersRequest,
    coordinator: i32,
    transaction_version: i8,
) -> WriteTxnMarkersRequest {
    request.markers[0].coordinator_epoch = coordinator;
    request.markers[0].transaction_version = transaction_version;
    request
}

pub fn write_txn_markers(s: &mut Script<'_>) -> Result<()> {
    let topic = NamedTopic::create(s.raw, &s.name("marked"), 3)?;
    let (name, stranger) = (topic.name(), RawProducer::claiming("", 800_000, 3));
    s.malform(stranger.marker(&s.name("unmarked"), &[0], false))?;
    s.send("unknown producer", stranger.marker(name, &[1], true))?;
    s.send("missing topic", stranger.marker(NOWHERE, &[0], true))?;
    s.send("missing partition", stranger.marker(name, &[9, 1, -1], false))?;
    s.send("no markers", WriteTxnMarkersRequest::default())?;
    s.send("no partitions", stranger.marker(name, &[], true))?;
    // Kafka may never answer if all partitions of one marker are missing, and those of another are not.
    let mut two = stranger.marker(name, &[1], true);
    two.markers.extend(RawProducer::claiming("", 800_001, 0).marker(name, &[2, 9], false).markers);
    s.send("two producers", two)?;
    s.observe("markers alone", 12, topic.fetch(1, 0))?;
    for level in 0..=if s.version >= 2 { 2 } else { 0 } {
        let open = producer(s, &format!("level-{level}"))?;
        open.write(s.raw, Explicit, (&topic, 0), 0)?;
        let steps = [
            ("older epoch", -1, 5),
            ("same epoch", 0, 5),
            ("next epoch", 1, 5),
            ("repeated", 1, 5),
            ("older coordinator", 1, 4),
            ("older coordinator, later epoch", 2, 4),
            ("no coordinator", 2, -1),
            ("later coordinator", 2, 6),
            ("the first epoch again", 0, 6),
        ];
        for (label, raised_by, coordinator) in steps {
            let marker = open.with_epoch(open.epoch() + raised_by).marker(name, &[0], level == 1);
            s.send(&format!("level {level}, {label}"), with_epochs(marker, coordinator, level))?;
            s.observe(&format!("level {level}, {label}: producers"), 0, topic.producers(0))?;
        }
        markers_for_offsets(s, &topic, level)?;
    }
    s.observe("the log", 12, topic.fetch(0, 0))
}

/// A marker in `__consumer_offsets` decides about the offsets of its transaction.
fn markers_for_offsets(s: &mut Script<'_>, topic: &NamedTopic, level: i8) -> Result<()> {
    for committed in [true, false] {
        let label = format!("offsets, level {level}, committed {committed}");
        let (open, group) = (producer(s, &label)?, s.name(&label));
        open.stage(s.raw, Explicit, &group, (topic, 0), 17)?;
        let steps = [("older epoch", -1, 5), ("same epoch", 0, 5), ("next epoch", 1, 5), ("older coordinator", 2, 4)];
        for (step, raised_by, coordinator) in steps {
            let sender = open.with_epoch(open.epoch() + raised_by);
            let marker = sender.marker(GROUP_TOPIC, &[coordinator_partition(&group)], committed);
            s.send(&format!("{label}, {step}"), with_epochs(marker, coordinator, level))?;
            s.observe(&format!("{label}, {step}: offsets"), 9, topic.offsets(&group, true))?;
        }
    }
    Ok(())
}
