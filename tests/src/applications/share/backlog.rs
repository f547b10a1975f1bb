//! Several consumers finish a backlog in several partitions. No record may come twice.

use super::delivery::ensure_equal;
use super::program::{Consumer, MODE, Program};
use super::queue::Queue;
use crate::applications::records::Input;
use crate::cases::case::CaseContext;
use crate::{Result, wait};
use base::SortedSet;
use harness::NODE_PATIENCE;
use serde_json::{Value, json};
use std::ops::Range;
use std::time::{Duration, Instant};

const RECORDS: u64 = 2000;
/// The records of a run at full size.
const RECORDS_LONG: u64 = 50_000;
const PARTITIONS: u64 = 8;
const BATCH_RECORDS: u64 = 25;
const CONSUMERS: usize = 4;
const POLL: Duration = Duration::from_millis(20);

/// Returns figures for the report.
pub(super) fn run(context: &CaseContext<'_>, program: &Program) -> Result<Value> {
    let began = Instant::now();
    let records = if context.long { RECORDS_LONG } else { RECORDS };
    let topic = context.name("backlog");
    let queue = Queue::with_partitions(&[context.address()], &topic, "delete", PARTITIONS as i32)?;
    let mut input = Input::of(context.address(), topic, PARTITIONS as i32);
    // The end of the first consumers releases what they still hold. Their successor must get only its new records.
    for (count, numbers) in [(CONSUMERS, 0..records), (1, records..records + PARTITIONS)] {
        let consumers = (0..count).map(|_| program.open(&queue, &[(MODE, "implicit")])).collect::<Result<Vec<_>>>()?;
        for portion in Vec::from_iter(numbers.clone()).chunks((PARTITIONS * BATCH_RECORDS) as usize) {
            input.write(portion.iter().map(|number| (*number, number.to_string())))?;
        }
        accept_each_once(&consumers, numbers)?;
        wait::until_success("the group", NODE_PATIENCE, || {
            let lags = queue.progress_of_all()?.iter().map(|partition| partition.lag).collect();
            ensure_equal("its lags", lags, vec![0; PARTITIONS as usize])
        })?;
        consumers.iter().try_for_each(Consumer::close)?;
    }
    Ok(json!({ "records": records, "milliseconds": began.elapsed().as_millis() }))
}

fn accept_each_once(consumers: &[Consumer<'_>], numbers: Range<u64>) -> Result<()> {
    let mut missing: SortedSet<String> = numbers.map(|number| number.to_string()).collect();
    let mut in_turn = consumers.iter().cycle();
    while !missing.is_empty() {
        let records = wait::until(&format!("{} more records", missing.len()), NODE_PATIENCE, || {
            let consumer = in_turn.next().ok_or("there is no consumer")?;
            let records = consumer.poll_values(POLL)?;
            consumer.commit()?;
            Ok((!records.is_empty()).then_some(records))
        })?;
        for (delivery, value) in records {
            if !missing.remove(&value) || delivery.count != 1 {
                return Err(format!("the record {value} was delivered again: {delivery:?}").into());
            }
        }
    }
    Ok(())
}
