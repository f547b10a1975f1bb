//! Misspelt topics, groups, settings and subcommands. `operations` shows that a suggestion reveals no hidden name.

use super::invocation::{expect_equal, pollux};
use crate::Result;
use crate::cases::case::CaseContext;
use serde_json::{Value, json};

pub(super) fn run(context: &mut CaseContext<'_>) -> Result<Value> {
    let run = |line: &str| pollux(context, line);
    run("topic create ~invoices").text()?;
    run("group seek ~auditors --to end -t ~invoices --create").text()?;
    let mut errors = Vec::new();
    for line in [
        "topic describe ~invocies",
        "topic alter ~invoice -p 2",
        "topic delete ~Invoices",
        "topic trim ~invoice --before end -p 0",
        "topic batches ~invoice",
        "consume ~invoice",
        "produce ~invoice --no-create",
        "group list --topic ~invoice",
        "group seek ~auditors --to end -t ~invoice",
        "cluster replicate ~invoice",
    ] {
        errors.push(run(line).fails(1, &format!("did you mean {}?", context.name("invoices")))?);
    }
    for line in ["group describe ~auditor", "group seek ~auditor --to end", "group delete ~auditor"] {
        errors.push(run(line).fails(1, &format!("did you mean {}?", context.name("auditors")))?);
    }
    expect_equal(run("topic describe ~something-else").fails(1, "does not exist")?.find("did you mean"), None)?;
    expect_equal(run("topic delete ~invoice --if-exists").run()?.err, "")?;
    run("topic create ~new --set retension.ms=1").fails(1, "did you mean retention.ms?")?;
    run("topic alter ~invoices --set retention=1d").fails(1, "did you mean retention.ms?")?;
    expect_equal(run("group reset ~auditors").fails(2, "'seek'")?.find("delete"), None)?;
    Ok(json!(errors))
}
