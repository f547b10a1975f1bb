//! Transactions while the control plane is down: one of raw requests that stays open through all scenes, and a Java
//! producer that runs one after the other.

use super::requests::TestedRequest;
use crate::raw::RawConnection;
use crate::transactional::TransactionProtocol::Implicit;
use crate::transactional::{LONGEST_TIMEOUT_MS, NamedTopic, RawProducer, insist, wait_for_coordinators};
use crate::{Result, jvm, wait};
use harness::process::Process;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use wire::messages::{FindCoordinatorRequest, ListTransactionsRequest};
use wire::{ErrorCode, RequestKind};

const NAME: &str = "outage-transaction";
const PATIENCE: Duration = Duration::from_secs(120);

fn expecting(error: ErrorCode, version: i16, request: impl Into<RequestKind>) -> TestedRequest {
    TestedRequest { request: request.into(), version, error: error.code().into() }
}

/// A transaction with a record in partition 0 and a pending offset.
pub(super) struct OpenTransaction {
    producer: RawProducer,
    topic: NamedTopic,
    /// The producer of the requests that have no effect, or none that a later scene depends on.
    other: RawProducer,
}

impl OpenTransaction {
    pub(super) fn begin(raw: &mut RawConnection) -> Result<OpenTransaction> {
        wait_for_coordinators(raw)?;
        let (topic, producer) = (NamedTopic::create(raw, NAME, 3)?, RawProducer::start(raw, NAME, LONGEST_TIMEOUT_MS)?);
        producer.write(raw, Implicit, (&topic, 0), 0)?;
        producer.stage(raw, Implicit, NAME, (&topic, 0), 7)?;
        Ok(OpenTransaction { producer, topic, other: RawProducer::start(raw, "outage-other", LONGEST_TIMEOUT_MS)? })
    }

    /// Requests that the data plane answers itself. A partition that is in the transaction accepts records.
    pub(super) fn answered(&self) -> Vec<TestedRequest> {
        let (coordinator_keys, key_type) = (vec![NAME.into()], crate::transactional::TRANSACTION_KEY);
        vec![
            expecting(ErrorCode::None, 4, FindCoordinatorRequest { coordinator_keys, key_type, ..Default::default() }),
            expecting(ErrorCode::None, 11, self.producer.produce(&self.topic, 0, 1)),
            expecting(ErrorCode::None, 12, self.producer.produce(&self.topic, 0, 2)),
            expecting(ErrorCode::None, 12, self.topic.fetch(0, 0)),
        ]
    }

    /// The first batches of partitions. They need the coordinator, but must not get one of its errors.
    pub(super) fn first_batches(&self) -> Vec<TestedRequest> {
        let first =
            |version| expecting(ErrorCode::NotEnoughReplicas, version, self.producer.produce(&self.topic, 1, 0));
        [3, 11, 12, 13].map(first).into()
    }

    /// Requests that wait for the control plane.
    pub(super) fn others(&self) -> Vec<TestedRequest> {
        let (other, topic, away) = (&self.other, &self.topic, ErrorCode::CoordinatorNotAvailable);
        vec![
            expecting(away, 4, RawProducer::unnumbered("outage-new").init(LONGEST_TIMEOUT_MS)),
            expecting(away, 3, other.add_partitions(3, &[(NAME, &[2])])),
            expecting(away, 5, other.add_partitions(5, &[(NAME, &[2])])),
            expecting(away, 3, other.add_offsets("another-group")),
            expecting(away, 5, other.commit_offset("another-group", topic, 0, 1)),
            expecting(away, 4, other.end(false)),
            expecting(ErrorCode::NotLeaderOrFollower, 2, other.marker(NAME, &[2], false)),
            expecting(away, 0, other.describe()),
            expecting(away, 1, ListTransactionsRequest::default()),
        ]
    }

    /// Commits the transaction, and checks its records and its offset.
    pub(super) fn commit(&self, raw: &mut RawConnection) -> Result<()> {
        let OpenTransaction { producer, topic, .. } = self;
        let stable_offset = |raw: &mut RawConnection, partition| -> Result<Option<i64>> {
            Ok(insist(raw, 12, topic.fetch(partition, 0))?["Responses"][0]["Partitions"][0]["LastStableOffset"]
                .as_i64())
        };
        producer.write(raw, Implicit, (topic, 1), 0)?;
        let before = [stable_offset(raw, 0)?, stable_offset(raw, 1)?];
        producer.finish(raw, Implicit, true)?;
        let after = [stable_offset(raw, 0)?, stable_offset(raw, 1)?];
        let offsets = insist(raw, 9, topic.offsets(NAME, true))?;
        let offset = offsets["Groups"][0]["Topics"][0]["Partitions"][0]["CommittedOffset"].as_i64();
        if (before, after, offset) != ([Some(0); 2], [Some(4), Some(2)], Some(7)) {
            return Err(format!(
                "the last stable offsets go from {before:?} to {after:?}, and the group has {offset:?}"
            )
            .into());
        }
        println!("the transaction that was open all the time is committed");
        Ok(())
    }
}

/// A Java producer that ends at the first error that it does not retry by itself.
pub(super) struct JavaProducer(Process);

impl JavaProducer {
    /// Returns when the first transaction is committed.
    pub(super) fn start(address: SocketAddr, log: &Path) -> Result<JavaProducer> {
        const TOPIC: &str = "outage-java";
        NamedTopic::create(&mut RawConnection::new(address), TOPIC, 1)?;
        let mut process = Process::start(jvm::transaction_loop(address, TOPIC, None)?, "TransactionLoop", log, false)?;
        wait::until("the first transaction of the Java producer", PATIENCE, || match process.ended()? {
            Some(status) => Err(format!("the Java producer ended with {status}:\n{}", process.tail()).into()),
            None => Ok(std::fs::read_to_string(log)?.contains("the first transaction is committed").then_some(())),
        })?;
        Ok(JavaProducer(process))
    }

    /// Lets the producer end its transaction and check all its records.
    pub(super) fn finish(mut self) -> Result<()> {
        drop(self.0.child().stdin.take());
        let status = wait::until("the end of the Java producer", PATIENCE, || self.0.ended())?;
        if !status.success() {
            return Err(format!("the Java producer ended with {status}:\n{}", self.0.tail()).into());
        }
        println!("the Java producer: {}", self.0.tail().lines().last().unwrap_or_default());
        Ok(())
    }
}
