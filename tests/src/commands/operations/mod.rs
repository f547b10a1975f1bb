//! Quotas, features, elections, moves and transactions. They change a whole node, so they run on that of `secured`.

mod features;
mod operators;
mod quotas;
mod transactions;

use super::invocation::{expect_equal, expect_text};
use crate::Result;
pub(super) use operators::Operators;
use serde_json::{Value, json};

pub(super) fn run(operators: &Operators<'_>) -> Result<Value> {
    suggestions(operators)?;
    placement(operators)?;
    Ok(json!([quotas::run(operators)?, transactions::run(operators)?, features::run(operators)?]))
}

/// The topic `hidden` exists, but not for alice.
fn suggestions(operators: &Operators<'_>) -> Result<()> {
    operators.admin("topic describe hiden").fails(1, "did you mean hidden?")?;
    operators.alice("topic describe ordres").fails(1, "did you mean orders?")?;
    for line in ["topic describe hiden", "topic describe hidden", "consume hiden", "topic delete orders"] {
        expect_equal(operators.alice(line).fails(1, "you lack the right")?.find("did you mean"), None)?;
    }
    Ok(())
}

/// The campaign `cluster commands` has the moves and elections that need several brokers.
fn placement(operators: &Operators<'_>) -> Result<()> {
    expect_equal(&operators.admin("topic move orders --to 1 --execute").json()?["moves"], &json!([]))?;
    expect_equal(&operators.admin("cluster elect --all").json()?["partitions"], &json!([]))?;
    expect_text(
        &operators.admin("cluster elect orders --unclean --accept-loss").text()?,
        "Each partition has a leader.",
    )?;
    for (line, code, reason) in [
        ("topic move orders", 2, "--to"),
        ("topic move orders --to 7", 1, "node 7 is no broker"),
        ("topic move ordres --to 1", 1, "did you mean orders?"),
        ("topic move orders --to 1 -p 2", 1, "partition 2 of the topic orders does not exist"),
        ("topic move orders --to 1 -r 2", 1, "needs a broker of its own"),
        ("topic move orders --assign 0=1,1", 2, "needs a broker of its own"),
        ("topic move orders --assign 0=1 --assign 0=1", 2, "assigned twice"),
        ("cluster elect", 2, "--all"),
        ("cluster elect orders -p 2", 1, "does not exist"),
        ("cluster elect ordres", 1, "did you mean orders?"),
        ("cluster elect --all --unclean --yes", 2, "add --accept-loss"),
    ] {
        operators.admin(line).fails(code, reason)?;
    }
    for line in ["topic move orders --to 1 --execute", "cluster elect orders", "topic batches hidden -p 0"] {
        operators.alice(line).fails(1, "you lack the right")?;
    }
    Ok(())
}
