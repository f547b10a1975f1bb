//! A compacted topic whose keys are all written again and again, and a reader that checks their values.

use super::produce::{PRODUCE_VERSION, before_now, is_stored};
use crate::client::{Connection, produce_request};
use crate::committed::CommittedReader;
use base::{Random, WallMillis};
use batch::{BatchBuilder, RecordView};
use harness::topics::prepare_topic;
use harness::{NODE_PATIENCE, Result};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use wire::messages::ProduceRequest;

const TOPIC: &str = "rewritten";
const VALUE_BYTES: usize = 1000;
/// So many records fit into the 16 KiB of `batch.size` of Kafka's producer.
const BATCH_RECORDS: usize = 16;
const REQUESTS_IN_FLIGHT: usize = 32;
/// The pause before refused batches are sent again.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// Values begin at so many different positions of the random bytes.
const VALUE_POSITIONS: usize = 65_521;

/// Makes the value that a key has in a round: the number of the round, and then random bytes.
#[derive(Clone)]
struct RoundValues(Vec<u8>);

impl RoundValues {
    fn new() -> RoundValues {
        let mut bytes = vec![0; VALUE_POSITIONS + VALUE_BYTES];
        Random::from_seed(1).fill(&mut bytes);
        RoundValues(bytes)
    }

    fn value(&self, key: u32, round: u32) -> Vec<u8> {
        let position = (key as usize + round as usize * VALUE_BYTES) % VALUE_POSITIONS;
        [&round.to_be_bytes(), &self.0[position..][..VALUE_BYTES - size_of::<u32>()]].concat()
    }

    fn batch(&self, keys: &[u32], round: u32, time: WallMillis) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        for key in keys {
            builder.append(time, Some(&key.to_be_bytes()), Some(&self.value(*key, round)), &[]);
        }
        builder.build()
    }
}

pub struct RewrittenTopic {
    broker: SocketAddr,
    values: RoundValues,
    random: Random,
    /// The current round. The first one is 1.
    round: u32,
    /// The round of each key's last acknowledged value, or 0.
    acknowledged: Vec<u32>,
    refusals: u32,
    longest_wait: Duration,
}

impl RewrittenTopic {
    /// Creates a topic with one partition. The batches of one value for each key have `live_bytes`, or up to one
    /// batch more.
    pub fn create(broker: SocketAddr, live_bytes: u64, segment_bytes: u64) -> Result<RewrittenTopic> {
        prepare_topic(
            broker,
            TOPIC,
            1,
            &[("cleanup.policy", "compact"), ("segment.bytes", &segment_bytes.to_string())],
        )?;
        let values = RoundValues::new();
        let batch_bytes = values.batch(&[0; BATCH_RECORDS], 0, WallMillis(0)).len();
        let keys = usize::try_from(live_bytes)?.div_ceil(batch_bytes) * BATCH_RECORDS;
        Ok(RewrittenTopic {
            broker,
            values,
            random: Random::from_seed(2),
            round: 0,
            acknowledged: vec![0; keys],
            refusals: 0,
            longest_wait: Duration::ZERO,
        })
    }

    /// How often the broker has begun to refuse batches.
    pub fn refusals(&self) -> u32 {
        self.refusals
    }

    /// The longest time from the first sending of a batch until it was acknowledged or given up.
    pub fn longest_wait(&self) -> Duration {
        self.longest_wait
    }

    /// Writes each key once, in a new random order. A batch that is refused for lack of space is sent again. Returns
    /// false as soon as a refusal has lasted for `patience`.
    pub fn write_round(&mut self, patience: Duration) -> Result<bool> {
        self.round += 1;
        let mut keys: Vec<u32> = (0..u32::try_from(self.acknowledged.len())?).collect();
        for at in 1..keys.len() {
            keys.swap(at, self.random.below(at as u64 + 1) as usize);
        }
        let mut connection = Connection::open(self.broker, NODE_PATIENCE)?;
        for keys in keys.chunks(BATCH_RECORDS * REQUESTS_IN_FLIGHT) {
            let began = Instant::now();
            let mut refused = self.send(&mut connection, keys)?;
            self.refusals += u32::from(!refused.is_empty());
            while !refused.is_empty() && began.elapsed() < patience {
                std::thread::sleep(RETRY_BACKOFF);
                refused = self.send(&mut connection, &refused)?;
            }
            self.longest_wait = self.longest_wait.max(began.elapsed());
            if !refused.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Sends the values of these keys at once. Returns the keys that were refused.
    fn send(&mut self, connection: &mut Connection, keys: &[u32]) -> Result<Vec<u32>> {
        let now = before_now(Duration::ZERO)?;
        let mut correlations = Vec::new();
        for keys in keys.chunks(BATCH_RECORDS) {
            let request = produce_request(TOPIC, 0, self.values.batch(keys, self.round, now).into(), -1, NODE_PATIENCE);
            correlations.push(connection.send(PRODUCE_VERSION, &request)?);
        }
        let mut refused = Vec::new();
        for (keys, correlation) in keys.chunks(BATCH_RECORDS).zip(correlations) {
            let response = connection.receive::<ProduceRequest>(PRODUCE_VERSION, correlation)?;
            let answer = response.responses.first().and_then(|topic| topic.partition_responses.first());
            if is_stored(answer.ok_or("Produce answered without the partition")?)? {
                keys.iter().for_each(|key| self.acknowledged[*key as usize] = self.round);
            } else {
                refused.extend(keys);
            }
        }
        Ok(refused)
    }

    /// A consumer that begins at offset 0.
    pub fn reader(&self) -> Result<LastValueReader> {
        let reader = CommittedReader::new(self.broker, TOPIC, 1)?;
        Ok(LastValueReader { reader, values: self.values.clone(), rounds: vec![0; self.acknowledged.len()] })
    }

    /// Lets the reader read to the end. Returns the number of keys whose last value is not the acknowledged one.
    pub fn wrong_keys(&self, mut reader: LastValueReader) -> Result<usize> {
        reader.read_to_end()?;
        Ok(reader.rounds.iter().zip(&self.acknowledged).filter(|(read, acknowledged)| read != acknowledged).count())
    }
}

pub struct LastValueReader {
    reader: CommittedReader,
    values: RoundValues,
    /// The round of each key's last value, or 0.
    rounds: Vec<u32>,
}

impl LastValueReader {
    /// Fails if a record was never sent, or is not newer than the last one of its key.
    pub fn read_to_end(&mut self) -> Result<()> {
        let mut take = |record: &RecordView<'_>| {
            let key = u32::from_be_bytes(record.key?.try_into().ok()?);
            let round = u32::from_be_bytes(*record.value?.first_chunk()?);
            let last = self.rounds.get_mut(key as usize)?;
            (round > *last && record.value? == self.values.value(key, round)).then(|| *last = round)
        };
        let mut wrong = 0;
        self.reader.read(|record| wrong += usize::from(take(record).is_none()))?;
        if wrong == 0 { Ok(()) } else { Err(format!("{wrong} records are damaged, repeated or out of order").into()) }
    }
}
