//! The scenario `start`: a node that has coordinated many transactions starts nearly as fast as a fresh one.

use crate::setup::{STATE_PARTITIONS, Setup};
use crate::state_topic::{STATE_TOPIC, TransactionalIds};
use harness::subject::Pollux;
use harness::{BrokerProcess, Result};
use perf::committed::CommittedReader;
use perf::restarts::{compare_starts, wait_until_cleaned};
use std::time::{Duration, Instant};

const SEGMENT_BYTES: u64 = 1 << 20;
const CLEANER_BACKOFF: Duration = Duration::from_millis(20);

#[derive(clap::Args)]
#[command(next_help_heading = "Options of start")]
pub struct StartOptions {
    /// Committed transactions. Each is three records of __transaction_state
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    transactions: u64,
    /// Transactional ids
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    ids: u32,
}

impl StartOptions {
    /// Returns whether the requirement holds.
    pub fn run(&self, setup: &Setup) -> Result<bool> {
        let StartOptions { transactions, ids } = *self;
        println!("start: {transactions} transactions of {ids} transactional ids");
        let each = i16::try_from(transactions.div_ceil(ids.into()));
        let each = each.map_err(|_| "an id would use up its epochs: raise --ids, or lower --transactions")?;
        let options = setup.broker_options(&[
            ("transaction.state.log.segment.bytes", SEGMENT_BYTES),
            ("log.cleaner.backoff.ms", CLEANER_BACKOFF.as_millis() as u64),
        ]);
        let (mut fresh, mut used) = (Pollux::start_new(&options)?, Pollux::start_new(&options)?);
        let (mut ids, began) = (TransactionalIds::register(used.address(), ids)?, Instant::now());
        ids.write_transactions(each, SEGMENT_BYTES)?;
        println!("  the writing took {:.0} s", began.elapsed().as_secs_f64());
        let passes = wait_until_cleaned(&used, CLEANER_BACKOFF)?;
        let mut records = 0;
        CommittedReader::new(used.address(), STATE_TOPIC, STATE_PARTITIONS)?.read(|_| records += 1)?;
        println!("  after {passes} passes, {records} records remain");
        let holds = compare_starts(&mut fresh, &mut used, &mut ids, setup.pairs())?;
        fresh.stop()?;
        used.stop()?;
        Ok(holds)
    }
}
