//! `kafka-transactions`, and a Java producer that runs many transactions.

use crate::cases::case::CaseContext;
use crate::node::BrokerOptions;
use crate::raw::RawConnection;
use crate::tools::{CONFIGS, CONSUMER, need, tool};
use crate::transactional::TransactionProtocol::{Explicit, Implicit};
use crate::transactional::{LONGEST_TIMEOUT_MS, NamedTopic, RawProducer, error_codes, insist, wait_for_coordinators};
use crate::{Result, jvm, process, wait};
use serde_json::{Value, json};
use std::time::Duration;

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

pub const CASES: &[(&str, Run)] = &[
    ("tools/transactions", transactions),
    ("tools/hanging-transaction", hanging_transaction),
    ("tools/many-transactions", many_transactions),
];

const TRANSACTIONS: &str = "org.apache.kafka.tools.TransactionsCommand";
const VERIFICATION: &str = "transaction.partition.verification.enable";
const PATIENCE: Duration = Duration::from_secs(60);
/// Columns whose numbers differ from run to run.
const VARYING: [&str; 5] =
    ["ProducerId", "CurrentTransactionStartTimeMs", "TransactionDurationMs", "LastTimestamp", "Duration(min)"];

/// Runs `kafka-transactions` and returns the rows of its table, sorted. Rows about other cases are left out.
fn table(context: &CaseContext<'_>, words: &[&str]) -> Result<Vec<Value>> {
    let out = need(tool(context, TRANSACTIONS, words, "")?, "kafka-transactions")?.out;
    let mut lines = out.lines().map(|line| line.split_terminator('\t').map(str::trim));
    let columns: Vec<&str> = lines.next().into_iter().flatten().collect();
    let cell = |(column, cell): (&&str, &str)| {
        let varies = VARYING.contains(column) && cell.parse::<u64>().is_ok();
        ((*column).to_owned(), json!(if varies { "<number>" } else { cell }))
    };
    let mut rows: Vec<Value> =
        lines.map(|cells| Value::Object(columns.iter().zip(cells).map(cell).collect())).collect();
    rows.retain(|row| row["TransactionalId"].as_str().is_none_or(|name| name.starts_with(&context.prefix)));
    rows.sort_by_key(Value::to_string);
    Ok(rows)
}

fn transactions(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut raw = context.raw();
    wait_for_coordinators(&mut raw)?;
    let topic = NamedTopic::create(&mut raw, &context.name("shown"), 1)?;
    let mut start = |name| RawProducer::start(&mut raw, &context.name(name), LONGEST_TIMEOUT_MS);
    let (idle, done, open) = (start("idle")?, start("done")?, start("open")?);
    done.write(&mut raw, Implicit, (&topic, 0), 0)?;
    done.finish(&mut raw, Implicit, true)?;
    open.write(&mut raw, Explicit, (&topic, 0), 0)?;
    let describe = |producer: &RawProducer| table(context, &["describe", "--transactional-id", producer.name()]);
    let producers = ["describe-producers", "--topic", topic.name(), "--partition", "0"];
    Ok(json!({
        "list": table(context, &["list"])?,
        "list by pattern": table(context, &["list", "--transactional-id-pattern", ".*-(idle|open)"])?,
        "list by duration": table(context, &["list", "--duration-filter", "3600000"])?,
        "describe": [describe(&idle)?, describe(&done)?, describe(&open)?],
        "describe an unknown id": tool(context, TRANSACTIONS, &["describe", "--transactional-id", "nobody"], "")?.code,
        "describe-producers": table(context, &producers)?,
        "none hangs": table(context, &["find-hanging", "--topic", topic.name(), "--max-transaction-timeout", "0"])?,
        "forceTerminateTransaction": table(context, &["forceTerminateTransaction", "--transactionalId", open.name()])?,
        "terminated": describe(&open)?,
        "producers afterwards": table(context, &producers)?,
    }))
}

/// Changes the default of all brokers with `kafka-configs`.
fn configure(context: &CaseContext<'_>, change: &str, setting: &str) -> Result<()> {
    let words = ["--alter", "--entity-type", "brokers", "--entity-default", change, setting];
    need(tool(context, CONFIGS, &words, "")?, "kafka-configs").map(drop)
}

/// Without verification, a batch of a partition that was never added opens a transaction that no coordinator knows.
fn hanging_transaction(context: &mut CaseContext<'_>) -> Result<Value> {
    let mut raw = context.raw();
    wait_for_coordinators(&mut raw)?;
    let (topic, probed) = (context.name("hanging"), context.name("probed"));
    let (topic, probed) = (NamedTopic::create(&mut raw, &topic, 1)?, NamedTopic::create(&mut raw, &probed, 1)?);
    let careless = RawProducer::start(&mut raw, &context.name("careless"), LONGEST_TIMEOUT_MS)?;
    let careful = RawProducer::start(&mut raw, &context.name("careful"), LONGEST_TIMEOUT_MS)?;
    careful.write(&mut raw, Explicit, (&topic, 0), 0)?;
    careful.finish(&mut raw, Explicit, true)?;
    let verified = error_codes(&raw.ask(11, &careless.produce(&topic, 0, 0).into())?);
    configure(context, "--add-config", &format!("{VERIFICATION}=false"))?;
    let accepted = wait::until("a batch without verification", PATIENCE, || {
        Ok(error_codes(&raw.ask(11, &careless.produce(&topic, 0, 0).into())?).is_empty().then_some(()))
    });
    // Produce v12 adds its partition also without verification.
    let added =
        careful.write(&mut raw, Implicit, (&probed, 0), 0).and_then(|()| insist(&mut raw, 0, careful.describe()));
    configure(context, "--delete-config", VERIFICATION)?;
    let mut stranger = 1 << 40;
    wait::until("verification", PATIENCE, || {
        stranger += 1;
        let answer = raw.ask(11, &RawProducer::claiming("stranger", stranger, 0).produce(&probed, 0, 0).into())?;
        Ok((!error_codes(&answer).is_empty()).then_some(()))
    })?;
    let ((), added) = (accepted?, added?);
    careful.write(&mut raw, Explicit, (&topic, 0), 1)?;
    careful.finish(&mut raw, Explicit, true)?;
    let mut stable_offset = || {
        Ok::<_, crate::Fault>(
            insist(&mut raw, 12, topic.fetch(0, 0))?["Responses"][0]["Partitions"][0]["LastStableOffset"].take(),
        )
    };
    let find = ["find-hanging", "--topic", topic.name(), "--max-transaction-timeout", "0"];
    let (held_at, hanging) = (stable_offset()?, table(context, &find)?);
    let start =
        hanging.first().and_then(|row| row["StartOffset"].as_str()).ok_or("no hanging transaction was found")?;
    table(context, &["abort", "--topic", topic.name(), "--partition", "0", "--start-offset", start])?;
    let read = ["--topic", topic.name(), "--partition", "0", "--offset", "earliest", "--max-messages", "2"];
    let how =
        ["--isolation-level", "read_committed", "--timeout-ms", "60000", "--formatter-property", "print.offset=true"];
    Ok(json!({
        "with verification": verified,
        "added without verification": added["TransactionStates"][0]["Topics"],
        "stable offsets": [held_at, stable_offset()?],
        "hanging": hanging,
        "hanging after the abort": table(context, &find)?,
        "the consumer": need(tool(context, CONSUMER, &[&read[..], &how].concat(), "")?, "kafka-console-consumer")?.out,
    }))
}

/// At full size, the producer uses up its epochs three times, and gets a new producer id each time.
fn many_transactions(context: &mut CaseContext<'_>) -> Result<Value> {
    const HOURS: Duration = Duration::from_secs(3 * 3600);
    let name = context.name("many");
    let summary = |finished| Ok::<_, crate::Fault>(json!(need(finished, "TransactionLoop")?.out.lines().last()));
    if !context.long {
        NamedTopic::create(&mut context.raw(), &name, 1)?;
        return summary(context.java.borrow_mut().tool(
            "TransactionLoop",
            &[&context.address().to_string(), &name, "30"],
            "",
        )?);
    }
    // Otherwise most transactions wait 20 ms in Kafka for the markers of the previous one.
    let settings = [("add.partitions.to.txn.retry.backoff.ms".to_owned(), "1".to_owned())].into();
    let mut node = context.own_node(&BrokerOptions { settings, ..BrokerOptions::default() })?;
    NamedTopic::create(&mut RawConnection::new(node.address()), &name, 1)?;
    let command = jvm::transaction_loop(node.address(), &name, Some(100_000))?;
    let summary = summary(process::run(command, "TransactionLoop", b"", HOURS)?)?;
    node.stop()?;
    Ok(json!({ "summary": summary, "aside": summary }))
}
