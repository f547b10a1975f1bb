//! `pollux cluster features`.

use super::operators::Operators;
use crate::Result;
use crate::commands::invocation::{expect_equal, expect_text};
use crate::commands::topics::{column, named};
use serde_json::{Value, json};

pub(super) fn run(operators: &Operators<'_>) -> Result<Value> {
    let admin = |line: &str| operators.admin(&format!("cluster features {line}"));
    let levels = || -> Result<Value> {
        let features = admin("").json()?;
        Ok(["share.version", "streams.version"].iter().map(|name| named(&features, name)["level"].clone()).collect())
    };
    let table = admin("list --node 1").text()?;
    expect_text(&table, "metadata.version 4.4-IV2 3.3-IV3 4.4-IV2")?;
    expect_equal(column(&admin("disable share.version --dry-run").json()?["features"], "new_level"), json!([0]))?;
    expect_equal(admin("disable share.version").on_terminal(&[("Lower share.version to 0?", "n\n")])?.code, Some(1))?;
    for (line, code, reason) in [
        ("list --node 7", 1, "no running broker"),
        ("upgrade", 2, "--release-version"),
        ("upgrade --release-version 9.1", 2, "write a release from 3.3-IV3"),
        ("upgrade share.version=-1", 2, "a number from 0"),
        ("upgrade share.version=2 share.version=1", 2, "named twice"),
        ("upgrade shard.version=2", 1, "did you mean share.version?"),
        ("upgrade share.version=9", 1, "only supports versions 0-2"),
        ("upgrade --release-version 4.1", 1, "use `pollux cluster features downgrade`"),
        ("downgrade metadata.version=4.0", 1, "might delete metadata"),
        ("downgrade metadata.version=4.0 --unsafe", 1, "Unsafe metadata downgrade is not supported"),
    ] {
        admin(line).fails(code, reason)?;
    }
    operators.alice("cluster features disable share.version").fails(1, "you lack the right")?;
    expect_equal(levels()?, json!([2, 1]))?;

    expect_text(&admin("downgrade share.version=1").text()?, "share.version 2 1")?;
    admin("disable streams.version").text()?;
    expect_equal(levels()?, json!([1, 0]))?;
    expect_text(&admin("upgrade share.version=1").text()?, "No feature has to change.")?;
    admin("upgrade --release-version 4.4 --dry-run").text()?;
    let raised = admin("upgrade streams.version=1").json()?;
    expect_equal(levels()?, json!([1, 1]))?;
    admin("upgrade --release-version 4.4").text()?;
    let features = admin("").json()?;
    expect_equal(column(&features, "level"), column(&features, "max_level"))?;
    Ok(json!([raised, features]))
}
