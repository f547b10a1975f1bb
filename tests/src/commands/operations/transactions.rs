//! `pollux transaction`, and the markers in `pollux topic batches`.

use super::operators::Operators;
use crate::commands::invocation::{PATIENCE, expect_equal, expect_text};
use crate::commands::topics::column;
use crate::raw::RawConnection;
use crate::transactional::TransactionProtocol::Explicit;
use crate::transactional::{LONGEST_TIMEOUT_MS, NamedTopic, RawProducer, error_codes, wait_for_coordinators};
use crate::{Result, wait};
use serde_json::{Value, json};

const VERIFICATION: &str = "transaction.partition.verification.enable";
/// No coordinator has given out this producer id.
const STRANGER: i64 = 1 << 40;

/// The offsets 0 and 1 begin transactions that hang, and the offsets 2 and 3 begin those of `live` and `forced`.
pub(super) fn run(operators: &Operators<'_>) -> Result<Value> {
    let raw = &mut RawConnection::new(operators.open);
    wait_for_coordinators(raw)?;
    let topic = NamedTopic::create(raw, "ledger", 2)?;
    let careless = RawProducer::start(raw, "careless", LONGEST_TIMEOUT_MS)?;
    let live = RawProducer::start(raw, "live", LONGEST_TIMEOUT_MS)?;
    let forced = RawProducer::start(raw, "forced", LONGEST_TIMEOUT_MS)?;
    // Its coordinator knows a transaction, but not in the partition in which it hangs.
    careless.write(raw, Explicit, (&topic, 1), 0)?;
    operators.admin(&format!("cluster settings set {VERIFICATION}=false")).text()?;
    for producer in [&careless, &RawProducer::claiming("stranger", STRANGER, 0)] {
        wait::until("a batch without verification", PATIENCE, || {
            Ok(error_codes(&raw.ask(11, &producer.produce(&topic, 0, 0).into())?).is_empty().then_some(()))
        })?;
    }
    operators.admin(&format!("cluster settings reset {VERIFICATION}")).text()?;
    live.write(raw, Explicit, (&topic, 0), 0)?;
    forced.write(raw, Explicit, (&topic, 0), 0)?;
    operators.admin("produce ledger --partition 0").input("after\n").text()?;

    views(operators, &live)?;
    without_rights(operators)?;
    let batches = endings(operators)?;
    expect_equal(error_codes(&raw.ask(4, &live.end(true).into())?).is_empty(), false)?;
    Ok(batches)
}

fn views(operators: &Operators<'_>, live: &RawProducer) -> Result<()> {
    let admin = |line: &str| operators.admin(&format!("transaction {line}"));
    for (filter, ids) in [
        ("", json!(["careless", "forced", "live"])),
        ("--state ongoing --prefix f", json!(["forced"])),
        ("--state Empty,CompleteAbort", json!([])),
        ("--older-than 1d", json!([])),
        (&format!("--older-than 0 --producer-id {}", live.id()), json!(["live"])),
    ] {
        expect_equal((filter, column(&admin(&format!("list {filter}")).json()?, "transactional_id")), (filter, ids))?;
    }
    expect_text(&admin("describe live").text()?, "TIMEOUT 900000ms\nCOORDINATOR 1\n\nTOPIC PARTITION\nledger 0")?;
    let producers = admin("producers ledger -p 0").json()?;
    let open = producers.as_array().into_iter().flatten().filter_map(|it| it["start_offset"].as_i64());
    expect_equal(Vec::from_iter(open), [0, 2, 3, 1])?;

    let health = operators.admin("cluster health").run()?;
    expect_equal(health.code, Some(1))?;
    expect_text(&health.out, "partitions with a hanging transaction: ledger/0;")?;
    let hanging = admin("hanging").json()?;
    expect_equal(column(&hanging, "start_offset"), json!([0, 1]))?;
    expect_equal(column(&hanging, "transactional_id"), json!(["careless", null]))?;
    expect_text(&admin("hanging ledger --node 1 --older-than 15m").text()?, &format!("ledger 0 1 {STRANGER} 0"))?;
    for filter in ["ledger -p 1", "orders", "--older-than 36500d"] {
        expect_equal(admin(&format!("hanging {filter}")).json()?, json!([]))?;
    }
    for (line, code, reason) in [
        ("describe nobody", 1, "does not exist"),
        ("terminate nobody", 1, "does not exist"),
        ("producers legder", 1, "did you mean ledger?"),
        ("hanging ledger -p 2", 1, "does not exist"),
        ("hanging --node 7", 2, "node 7 has none of the partitions"),
        ("abort ledger -p 0 --start-offset 4", 1, "no open transaction begins at offset 4"),
        ("abort ledger -p 0 --start-offset 2 --yes", 1, "does not hang: the coordinator of live"),
    ] {
        admin(line).fails(code, reason)?;
    }
    Ok(())
}

/// A user who cannot see the id `live` must not take its transaction for one that hangs.
fn without_rights(operators: &Operators<'_>) -> Result<()> {
    expect_equal(operators.alice("transaction list").json()?, json!([]))?;
    for line in ["describe live", "terminate live", "producers ledger", "abort ledger -p 0 --start-offset 0"] {
        operators.alice(&format!("transaction {line}")).fails(1, "you lack the right")?;
    }
    operators.admin("acl create alice --operation read --topic ledger --topic __transaction_state").text()?;
    for line in ["transaction hanging ledger", "transaction abort ledger -p 0 --start-offset 2"] {
        operators.await_refusal(line, "allowed to describe all transactional ids")?;
    }
    operators.await_refusal("transaction abort ledger -p 0 --start-offset 2 --force", "you lack the right")
}

fn endings(operators: &Operators<'_>) -> Result<Value> {
    let admin = |line: &str| operators.admin(&format!("transaction {line}"));
    let committed = || operators.admin("consume ledger -p 0 --read-committed --until end").text();
    for line in ["abort ledger -p 0 --start-offset 0", "terminate live"] {
        expect_equal(admin(line).on_terminal(&[("[y/N]", "n\n")])?.code, Some(1))?;
    }
    for place in ["0", "1", "3 --force"] {
        expect_equal(&admin(&format!("abort ledger -p 0 --start-offset {place}")).json()?["aborted"], true)?;
    }
    expect_equal(admin("hanging").json()?, json!([]))?;
    // The transactions that are still open do not hang.
    operators.admin("cluster health --wait").text()?;
    expect_equal(committed()?, "")?;
    expect_equal(&admin("terminate live").json()?["partitions"], &json!([]))?;
    wait::until_success("the record after the transactions", PATIENCE, || expect_equal(committed()?, "after\n"))?;

    let batches = &operators.admin("topic batches ledger -p 0").json()?["batches"];
    let markers = column(batches, "marker");
    expect_equal(&markers, &json!([null, null, null, null, null, "abort", "abort", "abort", "abort"]))?;
    expect_equal(json!([batches[1]["producer_id"], batches[1]["transactional"]]), json!([STRANGER, true]))?;
    expect_text(
        &operators.admin("topic batches ledger -p 0 --from 6").text()?,
        &format!("{STRANGER} 0 - abort valid"),
    )?;
    Ok(json!([markers, column(batches, "size_bytes"), column(batches, "producer_epoch")]))
}
