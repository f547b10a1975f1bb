//! What the transactional clients have done and learned. Whatever one of them learns must fit what is known already.

use super::layout::{COMPACTED_TOPIC, INPUTS_PER_ID, OUTPUTS, output_name};
use crate::vocabulary::{Checked, Violation};
use base::{Monotonic, SortedMap, Uuid};
use std::ops::Range;

/// Transactions are numbered in the order in which they begin. A transaction commits its number as its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TransactionNumber(pub usize);

/// The records of a batch have its number as the beginning of their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchNumber(pub usize);

#[derive(Debug)]
struct Transaction {
    id: usize,
    /// The inputs for which it has sent offsets.
    inputs: Vec<usize>,
    is_commit_asked: bool,
    /// Whether it is committed, and how that is known.
    result: Option<(bool, &'static str)>,
}

#[derive(Debug)]
struct Batch {
    transaction: TransactionNumber,
    output: usize,
    records: i32,
    offset: Option<i64>,
}

/// Which of the producers of a transactional id has it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ownership {
    /// The producer that has sent InitProducerId last, or will send it next.
    pub instance: usize,
    /// That producer has its epoch. So the other one is fenced.
    pub is_initialized: bool,
    /// Until this true time, a stray InitProducerId may fence either producer.
    pub strays_until: Monotonic,
}

/// Lower bounds of the committed offset of an input.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OffsetFloors {
    /// The last transaction that is known to be committed. Its markers may be under way.
    pub committed: Option<TransactionNumber>,
    /// The highest offset that OffsetFetch has returned.
    pub fetched: Option<TransactionNumber>,
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    topic_ids: SortedMap<String, Uuid>,
    transactions: Vec<Transaction>,
    batches: Vec<Batch>,
    /// For each output, the batches whose offsets are known.
    logs: [SortedMap<i64, BatchNumber>; OUTPUTS.len()],
    floors: Vec<OffsetFloors>,
    owners: Vec<Ownership>,
    commits: Vec<u64>,
}

impl Ledger {
    pub fn set_transactional_ids(&mut self, ids: usize) {
        self.floors.resize(ids * INPUTS_PER_ID, OffsetFloors::default());
        self.owners.resize(ids, Ownership::default());
        self.commits.resize(ids, 0);
    }

    pub fn commits(&self) -> &[u64] {
        &self.commits
    }

    pub fn set_topic_id(&mut self, topic: &str, id: Uuid) {
        self.topic_ids.insert(topic.to_owned(), id);
    }

    pub fn topic_id(&self, topic: &str) -> Uuid {
        self.topic_ids[topic]
    }

    pub fn ownership(&mut self, id: usize) -> &mut Ownership {
        &mut self.owners[id]
    }
}

/// Transactions and their results.
impl Ledger {
    pub fn begin(&mut self, id: usize) -> TransactionNumber {
        self.transactions.push(Transaction { id, inputs: Vec::new(), is_commit_asked: false, result: None });
        TransactionNumber(self.transactions.len() - 1)
    }

    /// A producer may ask for the commit once all its batches and offsets are acknowledged.
    pub fn on_commit_asked(&mut self, number: TransactionNumber) {
        self.transactions[number.0].is_commit_asked = true;
    }

    pub fn on_commit_acknowledged(&mut self, number: TransactionNumber) -> Checked<()> {
        self.commits[self.transactions[number.0].id] += 1;
        self.on_result(number, true, "EndTxn has succeeded")
    }

    /// Notes the result of a transaction. `evidence` says how it is known.
    pub fn on_result(&mut self, number: TransactionNumber, is_committed: bool, evidence: &'static str) -> Checked<()> {
        let transaction = &mut self.transactions[number.0];
        let (known, earlier) = *transaction.result.get_or_insert((is_committed, evidence));
        let name = || format!("transaction {} of id-{}", number.0, transaction.id);
        if known != is_committed {
            let (committed, aborted) = if known { (earlier, evidence) } else { (evidence, earlier) };
            return Err(Violation(format!("{} is committed ({committed}) and aborted ({aborted})", name())));
        }
        if is_committed && !transaction.is_commit_asked {
            return Err(Violation(format!("the producer has not asked to commit {}, but {evidence}", name())));
        }
        for input in transaction.inputs.iter().filter(|_| is_committed) {
            let floor = &mut self.floors[*input].committed;
            *floor = Some(number).max(*floor);
        }
        Ok(())
    }
}

/// Batches.
impl Ledger {
    pub fn add_batch(&mut self, transaction: TransactionNumber, output: usize, records: i32) -> BatchNumber {
        self.batches.push(Batch { transaction, output, records, offset: None });
        BatchNumber(self.batches.len() - 1)
    }

    /// A Produce response or a Fetch response has given the offset of a batch.
    pub fn on_batch_stored(&mut self, number: BatchNumber, offset: i64) -> Checked<()> {
        let batch = &mut self.batches[number.0];
        let (known, output) = (*batch.offset.get_or_insert(offset), batch.output);
        if known != offset {
            let output = output_name(output);
            return Err(Violation(format!("batch {} has the offsets {known} and {offset} in {output}", number.0)));
        }
        if *self.logs[output].entry(offset).or_insert(number) != number {
            return Err(Violation(format!("two batches have the offset {offset} in {}", output_name(output))));
        }
        Ok(())
    }

    /// Checks a batch that a consumer has read, and returns its transaction.
    pub fn on_batch_read(
        &mut self,
        number: BatchNumber,
        output: usize,
        offsets: Range<i64>,
    ) -> Checked<TransactionNumber> {
        let fits = |batch: &&Batch| batch.output == output && i64::from(batch.records) == offsets.end - offsets.start;
        let Some(batch) = self.batches.get(number.0).filter(fits) else {
            return Err(Violation(format!("nobody has sent the records at {offsets:?} of {}", output_name(output))));
        };
        let transaction = batch.transaction;
        self.on_batch_stored(number, offsets.start)?;
        Ok(transaction)
    }

    /// A consumer has found no records at these offsets. Returns how many batches the cleaner has removed.
    pub fn on_gap(&mut self, output: usize, offsets: Range<i64>) -> Checked<usize> {
        let missing: Vec<_> = self.logs[output].range(offsets).map(|(offset, batch)| (*offset, *batch)).collect();
        for &(offset, batch) in &missing {
            if OUTPUTS[output].0 != COMPACTED_TOPIC {
                return Err(Violation(format!("the batch at offset {offset} of {} is lost", output_name(output))));
            }
            self.on_result(self.batches[batch.0].transaction, false, "a compacted topic has lost its records")?;
        }
        Ok(missing.len())
    }

    /// The offset after the last batch that is known.
    pub fn known_end(&self, output: usize) -> i64 {
        let last = self.logs[output].last_key_value();
        last.map_or(0, |(offset, batch)| offset + i64::from(self.batches[batch.0].records))
    }
}

/// Committed offsets.
impl Ledger {
    pub fn ids(&self) -> usize {
        self.owners.len()
    }

    pub fn on_offsets_sent(&mut self, number: TransactionNumber, inputs: &[usize]) {
        self.transactions[number.0].inputs = inputs.to_vec();
    }

    pub fn floors(&self) -> &[OffsetFloors] {
        &self.floors
    }

    /// Checks an offset that OffsetFetch has returned. `floor` is what was known when the request was sent.
    pub fn on_offset_fetched(&mut self, input: usize, offset: i64, floor: Option<TransactionNumber>) -> Checked<()> {
        let fetched = usize::try_from(offset).ok().map(TransactionNumber);
        if let Some(floor) = floor.filter(|_| fetched < floor) {
            return Err(Violation(format!("input {input} has the offset {offset}, but {} was committed", floor.0)));
        }
        let Some(number) = fetched else { return Ok(()) };
        if !self.transactions.get(number.0).is_some_and(|transaction| transaction.inputs.contains(&input)) {
            return Err(Violation(format!("nobody has sent the offset {offset} for input {input}")));
        }
        self.floors[input].fetched = self.floors[input].fetched.max(fetched);
        self.on_result(number, true, "OffsetFetch returns its offset")
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::transactions::layout::{TransactionProtocol, TransactionalIdOptions, WorkloadOptions};
    use std::time::Duration;

    pub fn options() -> WorkloadOptions {
        let second = Duration::from_secs(1);
        WorkloadOptions {
            ids: vec![TransactionalIdOptions {
                protocol: TransactionProtocol::New,
                timeout: second,
                lets_time_out: false,
            }],
            level: 2,
            pause_max: Duration::ZERO,
            takeover_max: second,
            id_expiration: None,
            stores_last_epoch: true,
            internal_topic_settings: Vec::new(),
        }
    }

    #[test]
    fn a_transaction_has_one_result() {
        let mut ledger = Ledger::default();
        ledger.set_transactional_ids(1);
        let [open, committed] = [(); 2].map(|()| ledger.begin(0));
        assert!(ledger.on_result(open, true, "a test").is_err(), "nobody has asked for the commit");
        ledger.on_commit_asked(committed);
        assert_eq!(ledger.on_commit_acknowledged(committed), Ok(()));
        assert!(ledger.on_result(committed, false, "a test").is_err());
    }

    #[test]
    fn a_batch_is_stored_once_and_stays() {
        let mut ledger = Ledger::default();
        ledger.set_transactional_ids(1);
        let transaction = ledger.begin(0);
        let [first, second] = [(); 2].map(|()| ledger.add_batch(transaction, 0, 2));
        assert_eq!(ledger.on_batch_stored(first, 10), Ok(()));
        assert_eq!(ledger.on_batch_read(first, 0, 10..12), Ok(transaction));
        assert!(ledger.on_batch_read(first, 0, 12..14).is_err());
        assert!(ledger.on_batch_stored(second, 10).is_err());
        assert!(ledger.on_gap(0, 5..11).is_err());
    }

    #[test]
    fn an_offset_is_neither_early_nor_lost() {
        let mut ledger = Ledger::default();
        ledger.set_transactional_ids(1);
        let [committed, open] = [(); 2].map(|()| ledger.begin(0));
        [committed, open].into_iter().for_each(|number| ledger.on_offsets_sent(number, &[0]));
        ledger.on_commit_asked(committed);
        assert_eq!(ledger.on_commit_acknowledged(committed), Ok(()));
        let floor = ledger.floors()[0].committed;
        assert!(ledger.on_offset_fetched(0, -1, floor).is_err());
        assert_eq!(ledger.on_offset_fetched(0, 0, floor), Ok(()));
        assert!(ledger.on_offset_fetched(0, 1, floor).is_err());
        assert!(ledger.on_offset_fetched(1, 0, None).is_err());
    }
}
