//! The transactions that a load has written, and the audit of a restore against them.

use super::logs::Restored;
use super::store::{Point, SETTLING_MS};
use crate::Result;
use crate::cluster::tier::setup::ensure;
use base::SortedMap;
use client::TopicPartition;
use client::records::Record;

/// Has one partition for each producer, and no transactions.
pub(super) const INPUT: &str = "requests";

/// The transactional id of a producer, and the name of its group.
pub(super) fn name_of(producer: i32) -> String {
    format!("teller-{producer}")
}

pub(super) struct Transaction {
    /// The record of `INPUT` that it handles. It commits the offset after that record.
    pub input: Record,
    pub records: Vec<Record>,
    pub commits: bool,
    pub began_ms: i64,
    /// None until the coordinator has answered EndTxn.
    pub ended_ms: Option<i64>,
}

/// The transactions of each producer, in their order. A record is here before its transaction ends.
#[derive(Default)]
pub(super) struct Ledger(SortedMap<i32, Vec<Transaction>>);

fn partition_of(record: &Record) -> TopicPartition {
    TopicPartition::new(&record.topic, record.partition)
}

impl Ledger {
    pub(super) fn of(&mut self, producer: i32) -> &mut Vec<Transaction> {
        self.0.entry(producer).or_default()
    }

    /// How many transactions have ended.
    pub(super) fn ended(&self) -> usize {
        self.0.values().flatten().filter(|it| it.ended_ms.is_some()).count()
    }

    pub(super) fn committed(&self) -> usize {
        self.0.values().flatten().filter(|it| it.commits && it.ended_ms.is_some()).count()
    }

    /// Fails if a record is not the committed one of its offset. That must also hold after a failed restore.
    pub(super) fn ensure_nothing_foreign(&self, restored: &Restored) -> Result<()> {
        let transactions = self.0.values().flatten();
        let committed = transactions.clone().filter(|it| it.commits).flat_map(|it| &it.records);
        let visible = committed.chain(transactions.map(|it| &it.input));
        let known = SortedMap::from_iter(visible.map(|it| ((&*it.topic, it.partition, it.offset), it)));
        restored.logs.values().flat_map(SortedMap::values).try_for_each(|record| {
            match known.get(&(&*record.topic, record.partition, record.offset)) {
                Some(written) if *written == record => Ok(()),
                written => Err(format!("the restore has {record:?} instead of {written:?}").into()),
            }
        })
    }

    /// Each producer must have its first committed transactions, each whole, and the offset of the last of these.
    /// Returns how many there are.
    pub(super) fn audit(&self, restored: &Restored, point: Point) -> Result<usize> {
        self.ensure_nothing_foreign(restored)?;
        let due_ms = self.horizon(point.time_ms - SETTLING_MS);
        let audits = self.0.iter().map(|(producer, transactions)| {
            let audited = audit_producer(*producer, transactions, restored, due_ms);
            audited.map_err(|fault| format!("{point:?}, {}: {fault}", name_of(*producer)).into())
        });
        audits.sum()
    }

    /// A transaction that was open at this time hides the later records of its partitions. Returns the time before
    /// which no record is hidden.
    fn horizon(&self, time_ms: i64) -> i64 {
        let unfinished = self.0.values().flatten().filter(|it| it.ended_ms.is_none_or(|ended| ended >= time_ms));
        unfinished.map(|it| it.began_ms).fold(time_ms, i64::min)
    }
}

/// The transactions that have ended before `due_ms` must be there.
fn audit_producer(producer: i32, transactions: &[Transaction], restored: &Restored, due_ms: i64) -> Result<usize> {
    let has = |record: &Record| restored.record(&partition_of(record), record.offset).is_some();
    let input = TopicPartition::new(INPUT, producer);
    let input_end = restored.ends.get(&input).copied().unwrap_or(0);
    let mut whole = 0;
    let mut last_offset = None;
    let mut first_absent = None;
    for transaction in transactions {
        let number = transaction.input.offset;
        ensure(has(&transaction.input) == (number < input_end), format!("the input lacks offset {number}"))?;
        if !transaction.commits {
            continue;
        }
        let found = transaction.records.iter().filter(|record| has(record)).count();
        if found == 0 {
            let is_due = transaction.ended_ms.is_some_and(|ended| ended < due_ms);
            ensure(!is_due, format!("transaction {number} is absent, and had ended at {:?}", transaction.ended_ms))?;
            first_absent.get_or_insert(number);
            continue;
        }
        let all = transaction.records.len();
        ensure(found == all, format!("transaction {number} has {found} of its {all} records"))?;
        ensure(first_absent.is_none(), format!("transaction {number} is there, and {first_absent:?} is not"))?;
        whole += 1;
        last_offset = Some(number + 1);
    }
    let offset = restored.groups.get(&name_of(producer)).and_then(|offsets| offsets.get(&input)).copied();
    ensure(offset == last_offset, format!("its offset is {offset:?}, and its last transaction has {last_offset:?}"))?;
    Ok(whole)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::backup::logs::Records;

    fn record(topic: &str, offset: i64) -> Record {
        Record { topic: topic.into(), partition: 0, offset, timestamp: 0, key: None, value: None, headers: Vec::new() }
    }

    /// Three transactions have two records each, and end at 10, 20 and 30 s. The second one aborts.
    fn audit(offsets: &[i64], committed: Option<i64>, seconds: i64) -> Option<usize> {
        let mut ledger = Ledger::default();
        ledger.of(0).extend((0..3).map(|number| Transaction {
            input: record(INPUT, number),
            records: vec![record("t", 2 * number), record("t", 2 * number + 1)],
            commits: number != 1,
            began_ms: number * 10_000 + 9000,
            ended_ms: Some(number * 10_000 + 10_000),
        }));
        let log = |topic, offsets: &[i64]| {
            (TopicPartition::new(topic, 0), Records::from_iter(offsets.iter().map(|it| (*it, record(topic, *it)))))
        };
        let input = TopicPartition::new(INPUT, 0);
        let restored = Restored {
            ends: [(input.clone(), 3)].into(),
            logs: [log(INPUT, &[0, 1, 2]), log("t", offsets)].into(),
            groups: committed.map(|offset| (name_of(0), [(input, offset)].into())).into_iter().collect(),
        };
        ledger.audit(&restored, Point { number: 1, time_ms: seconds * 1000 }).ok()
    }

    #[test]
    fn torn_aborted_and_lost_transactions_and_wrong_offsets_are_found() {
        assert_eq!(audit(&[0, 1, 4, 5], Some(3), 40), Some(2));
        assert_eq!(audit(&[0, 1], Some(1), 30), Some(1));
        assert_eq!(audit(&[], None, 5), Some(0));
        assert_eq!(audit(&[0, 1], Some(1), 40), None);
        assert_eq!(audit(&[0, 1, 4], Some(3), 30), None);
        assert_eq!(audit(&[0, 1, 2, 3], Some(1), 30), None);
        assert_eq!(audit(&[4, 5], Some(3), 5), None);
        assert_eq!(audit(&[0, 1], Some(3), 30), None);
        assert_eq!(audit(&[0, 1, 4, 5], Some(1), 30), None);
    }
}
