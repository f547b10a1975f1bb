//! Sends produce requests in rounds: one on each connection while the broker sleeps, and the next ones when all were
//! answered and it sleeps again. The broker's work for a request then does not depend on its speed, which makes the
//! number of instructions repeatable.

use crate::data_core::DataCore;
use crate::security::Endpoint;
use base::{Random, WallMillis};
use batch::BatchBuilder;
use harness::{Result, succeeded};
use perf::client::{Connection, produce_request};
use std::time::Duration;
use wire::messages::{ProduceRequest, ProduceResponse};

/// Under Valgrind, a broker is about 50 times slower.
pub const PATIENCE: Duration = Duration::from_secs(120);
/// The newest version with topic names instead of ids, which needs no metadata.
pub const PRODUCE_VERSION: i16 = 11;
pub const TIME: WallMillis = WallMillis(1_700_000_000_000);

pub struct Lockstep {
    core: DataCore,
    lanes: Vec<(Connection, ProduceRequest)>,
}

impl Lockstep {
    /// Opens the connections. The topic's partitions are assigned to them in turn. Each request holds one record with a
    /// value of `size` bytes.
    pub fn open(
        endpoint: &Endpoint,
        core: DataCore,
        (topic, partitions): (&str, i32),
        connections: usize,
        size: usize,
    ) -> Result<Lockstep> {
        let lanes = (0..connections).map(|number| {
            let request = one_record(topic, number as i32 % partitions, size);
            Ok((endpoint.connect(PATIENCE)?, request))
        });
        Ok(Lockstep { core, lanes: lanes.collect::<Result<_>>()? })
    }

    pub fn connections(&self) -> usize {
        self.lanes.len()
    }

    /// Sends one request on each connection and waits for all answers.
    pub fn round(&mut self) -> Result<()> {
        self.core.wait_until_asleep()?;
        let sent = match &mut self.lanes[..] {
            [lane] => vec![send(lane)?],
            // The broker finds all requests at once. To hold it ends its sleep, which costs it a turn in each round.
            lanes => self.core.hold(|| lanes.iter_mut().map(send).collect())?,
        };
        for ((connection, _), correlation) in self.lanes.iter_mut().zip(sent) {
            ensure_appended(&connection.receive::<ProduceRequest>(PRODUCE_VERSION, correlation)?)?;
        }
        Ok(())
    }
}

fn send((connection, request): &mut (Connection, ProduceRequest)) -> Result<i32> {
    Ok(connection.send(PRODUCE_VERSION, request)?)
}

/// A request with one record, whose value has `size` bytes.
pub fn one_record(topic: &str, partition: i32, size: usize) -> ProduceRequest {
    let mut value = vec![0; size];
    Random::from_seed(1).fill(&mut value);
    let mut records = BatchBuilder::new();
    records.append(TIME, None, Some(&value), &[]);
    produce_request(topic, partition, records.build().into(), -1, PATIENCE)
}

/// Fails unless all partitions have appended their batch.
pub fn ensure_appended(response: &ProduceResponse) -> Result<()> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    // Any error lies further from 0 than success.
    succeeded("Produce", partitions.map(|partition| partition.error_code).max_by_key(|code| code.unsigned_abs()))
}
