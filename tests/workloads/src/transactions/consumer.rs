//! A consumer of all outputs, from their beginning. It learns the result of each transaction twice: from the markers,
//! and with `read_committed` from the aborted transactions of a Fetch response, as Kafka's consumer does.

use crate::client::{ClientAction, ClientProgress, ModelClient};
use crate::history::History;
use crate::transactions::layout::{OUTPUTS, output_name, outputs_by_topic};
use crate::transactions::ledger::{BatchNumber, TransactionNumber};
use crate::vocabulary::{Checked, VersionedRequest, Violation, all_succeed, some_time, some_version};
use base::{ProducerId, Random, SortedMap, SortedSet};
use batch::{BatchView, Batches, EndTransaction};
use std::time::Duration;
use wire::ResponseKind;
use wire::messages::FetchRequest;
use wire::messages::fetch_request::{FetchPartition, FetchTopic};
use wire::messages::fetch_response::PartitionData;

const FETCH_WAIT_MS: i32 = 100;
const LARGE_FETCH_BYTES: i32 = 1 << 20;
/// Such a fetch often ends inside a transaction.
const SMALL_FETCH_BYTES: i32 = 500;

/// What a consumer knows of one output.
#[derive(Debug, Default)]
struct ReadOutput {
    position: i64,
    /// The transactions whose markers have not been read, each with its first offset.
    open: SortedMap<ProducerId, (TransactionNumber, i64)>,
    /// The last response has brought the consumer to the high watermark.
    is_at_end: bool,
}

#[derive(Debug)]
pub(crate) struct Consumer {
    reads_committed: bool,
    pause_max: Duration,
    random: Random,
    outputs: [ReadOutput; OUTPUTS.len()],
    has_waited: bool,
}

impl Consumer {
    pub fn new(reads_committed: bool, pause_max: Duration, random: Random) -> Consumer {
        Consumer { reads_committed, pause_max, random, outputs: Default::default(), has_waited: false }
    }

    /// Returns whether it has read every output to its end, and found no open transaction.
    pub fn has_read_all(&self, history: &History) -> bool {
        let is_read = |(output, read): (usize, &ReadOutput)| {
            read.is_at_end && read.open.is_empty() && read.position >= history.transactions.known_end(output)
        };
        self.outputs.iter().enumerate().all(is_read)
    }

    pub fn fetch(&mut self) -> VersionedRequest {
        let bytes = if self.random.chance(1, 3) { SMALL_FETCH_BYTES } else { LARGE_FETCH_BYTES };
        let partition = |output: usize| FetchPartition {
            partition: OUTPUTS[output].1,
            fetch_offset: self.outputs[output].position,
            partition_max_bytes: bytes,
            ..Default::default()
        };
        let topic = |(name, outputs): (&str, Vec<usize>)| FetchTopic {
            topic: name.into(),
            partitions: outputs.into_iter().map(partition).collect(),
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms: FETCH_WAIT_MS,
            min_bytes: 1,
            isolation_level: self.reads_committed.into(),
            topics: outputs_by_topic().map(topic).into(),
            ..Default::default()
        };
        VersionedRequest::new(some_version(&mut self.random, 4..=12), request)
    }

    fn on_partition(&mut self, output: usize, data: &PartitionData, history: &mut History) -> Checked<()> {
        let (read, stable) = (&mut self.outputs[output], data.last_stable_offset);
        let mut listed: Vec<_> = data.aborted_transactions.iter().flatten().collect();
        let mut aborted = SortedSet::new();
        // Kafka may cut the last batch.
        for batch in Batches::new(data.records.as_deref().unwrap_or_default()).map_while(Result::ok) {
            let begun = listed.extract_if(.., |one| one.first_offset <= batch.last_offset().0);
            aborted.extend(begun.map(|one| ProducerId(one.producer_id)));
            let transaction = read.on_batch(output, &batch, history)?;
            if !self.reads_committed {
                continue;
            }
            // The records may go beyond `stable`, because Kafka takes that offset before it reads them.
            match transaction {
                Some(number) if aborted.contains(&batch.producer_id()) => {
                    history.count("aborted batches skipped by a consumer");
                    history.transactions.on_result(number, false, "Fetch lists it as aborted")?;
                }
                Some(number) => history.transactions.on_result(number, true, "read_committed sees its records")?,
                None if marker_of(&batch)?.is_some_and(|marker| !marker.committed) => {
                    aborted.remove(&batch.producer_id());
                }
                None => {}
            }
        }
        read.is_at_end = read.position >= data.high_watermark;
        let Some((number, first)) = read.open.values().min_by_key(|(_, first)| *first).filter(|_| read.is_at_end)
        else {
            return Ok(());
        };
        if stable > *first {
            return Err(Violation(format!(
                "the last stable offset {stable} of {} has passed transaction {}, which is open from offset {first} on",
                output_name(output),
                number.0
            )));
        }
        history.count("last stable offsets held by an open transaction");
        Ok(())
    }
}

impl ReadOutput {
    /// Returns the transaction of a batch with records.
    fn on_batch(
        &mut self,
        output: usize,
        batch: &BatchView<'_>,
        history: &mut History,
    ) -> Checked<Option<TransactionNumber>> {
        let offsets = batch.base_offset().0..batch.next_offset().0;
        let wrong = |what: &str| Violation(format!("the batch at {offsets:?} of {} {what}", output_name(output)));
        if offsets.start < self.position || batch.check_crc().is_err() {
            return Err(wrong("is damaged, or overlaps the one before"));
        }
        let is_empty = batch.records_count() == 0;
        let cleaned =
            history.transactions.on_gap(output, self.position..if is_empty { offsets.end } else { offsets.start })?;
        (0..cleaned).for_each(|_| history.count("aborted batches removed by the cleaner"));
        self.position = offsets.end;
        if let Some(marker) = marker_of(batch)? {
            match self.open.remove(&batch.producer_id()) {
                Some((number, _)) => {
                    history.transactions.on_result(number, marker.committed, "a partition has this marker")?
                }
                None => history.count("markers without records before them"),
            }
            return Ok(None);
        }
        if is_empty {
            return Ok(None);
        }
        let key = batch.records().and_then(|mut records| records.next()?.ok()?.key?.first_chunk().copied());
        let number = BatchNumber(u64::from_be_bytes(key.ok_or_else(|| wrong("has no key"))?) as usize);
        let transaction = history.transactions.on_batch_read(number, output, offsets.clone())?;
        if self.open.entry(batch.producer_id()).or_insert((transaction, offsets.start)).0 != transaction {
            return Err(wrong("follows another transaction of its producer without a marker"));
        }
        Ok(Some(transaction))
    }
}

fn marker_of(batch: &BatchView<'_>) -> Checked<Option<EndTransaction>> {
    if !batch.is_control() {
        return Ok(None);
    }
    EndTransaction::from_batch(batch).map_err(|error| Violation(format!("a marker cannot be decoded: {error}")))
}

impl ModelClient for Consumer {
    fn next_action(&mut self, history: &mut History) -> ClientAction {
        self.has_waited = !self.has_waited;
        match self.has_waited {
            _ if history.is_ending() => ClientAction::Done,
            true => ClientAction::Wait(some_time(&mut self.random, self.pause_max)),
            false => ClientAction::Send(vec![self.fetch()]),
        }
    }

    fn on_responses(&mut self, responses: &[ResponseKind], history: &mut History) -> Checked<ClientProgress> {
        let [ResponseKind::Fetch(response)] = responses else { return Ok(ClientProgress::Retry) };
        let mut succeeds = all_succeed("Fetch", [response.error_code])?;
        for topic in &response.responses {
            for data in &topic.partitions {
                let output = OUTPUTS.iter().position(|one| *one == (topic.topic.as_str(), data.partition_index));
                let output = output.ok_or_else(|| Violation("Fetch returns a partition that it lacked".into()))?;
                match all_succeed("Fetch", [data.error_code])? {
                    true => self.on_partition(output, data, history)?,
                    false => succeeds = false,
                }
            }
        }
        Ok(if succeeds { ClientProgress::Made } else { ClientProgress::Retry })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transactions::ledger::tests::options;
    use crate::transactions::producer_requests::ProducerRequests;
    use wire::RequestKind;
    use wire::messages::fetch_response::AbortedTransaction;

    /// Gives a consumer the only batch of a transaction that nobody has committed.
    fn read(reads_committed: bool, is_stable: bool, is_listed_as_aborted: bool) -> Checked<()> {
        let mut history = History::new(&options());
        history.transactions.set_topic_id(OUTPUTS[0].0, base::Uuid(1));
        let mut requests = ProducerRequests::new(0, options().ids[0], Random::from_seed(1));
        requests.set_identity(7, 0);
        let batch = requests.batch(history.transactions.begin(0), 0, &mut history);
        let RequestKind::Produce(request) = requests.produce(&[&batch], &history).body else { unreachable!() };
        let records = request.topic_data[0].partition_data[0].records.clone();
        let end = BatchView::parse_whole(records.as_ref().unwrap()).unwrap().next_offset().0;
        let aborted = AbortedTransaction { producer_id: 7, ..Default::default() };
        let data = PartitionData {
            high_watermark: end + i64::from(is_listed_as_aborted),
            last_stable_offset: if is_stable { end } else { 0 },
            aborted_transactions: is_listed_as_aborted.then(|| vec![aborted]),
            records,
            ..Default::default()
        };
        Consumer::new(reads_committed, Duration::ZERO, Random::from_seed(1)).on_partition(0, &data, &mut history)
    }

    #[test]
    fn records_of_an_open_transaction_are_not_stable() {
        assert_eq!(read(false, false, false), Ok(()));
        assert!(read(false, true, false).is_err());
        assert!(read(true, false, false).is_err());
    }

    #[test]
    fn records_without_a_commit_are_listed_as_aborted() {
        assert_eq!(read(true, true, true), Ok(()));
        assert!(read(true, true, false).is_err());
    }
}
