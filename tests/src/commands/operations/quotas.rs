//! `pollux quota`.

use super::operators::Operators;
use crate::Result;
use crate::commands::invocation::{expect_equal, expect_text};
use crate::commands::topics::column;
use serde_json::{Value, json};

/// No command waits for the one before it. The defaults are so high that they delay nobody.
pub(super) fn run(operators: &Operators<'_>) -> Result<Value> {
    let admin = |line: &str| operators.admin(&format!("quota {line}"));
    for line in [
        "set bob --producer-byte-rate 10MiB --request-percentage 12.5",
        "set bob --consumer-byte-rate 5MB/s --controller-mutation-rate 3",
        "set bob --client-id importer --producer-byte-rate 1KiB",
        "set --default-user --default-client-id --producer-byte-rate 1TiB",
        "set --ip 192.0.2.7 --connection-creation-rate 20",
        "set --default-ip --connection-creation-rate 1000000",
    ] {
        admin(line).text()?;
    }
    let all = admin("list").json()?;
    let table = admin("list").text()?;
    expect_text(&table, "<default> <default> - producer_byte_rate 1.00TiB/s")?;
    expect_text(&table, "- - 192.0.2.7 connection_creation_rate 20/s")?;
    let of_bob = json!({
        "producer_byte_rate": 10_485_760.0,
        "consumer_byte_rate": 5_000_000.0,
        "request_percentage": 12.5,
        "controller_mutation_rate": 3.0,
    });
    expect_equal(column(&admin("list bob").json()?, "limits"), json!([{ "producer_byte_rate": 1024.0 }, of_bob]))?;
    expect_equal(column(&admin("list --default-ip").json()?, "entity"), json!([{ "ip": null }]))?;
    for (line, code, reason) in [
        ("set --producer-byte-rate 1", 2, "--user only names the user who logs in"),
        ("set bob", 2, "--producer-byte-rate"),
        ("set bob --producer-byte-rate 0", 2, "above 0"),
        ("set bob --request-percentage NaN", 2, "above 0"),
        ("set bob --ip ::1 --connection-creation-rate 1", 2, "cannot be used with"),
        ("set bob --connection-creation-rate 1", 2, "only for addresses"),
        ("set --ip ::1 --producer-byte-rate 1", 2, "no other limit"),
        ("set --ip 10.0.0.0/8 --connection-creation-rate 1", 2, "no IP address"),
        ("set User:bob --producer-byte-rate 1", 2, "write bob"),
        ("set --client-id * --producer-byte-rate 1", 2, "write --default-client-id"),
        ("delete carol", 1, "the user carol has no quota"),
        ("delete bob --client-id importer --limit request_percentage", 1, "has no request_percentage"),
    ] {
        admin(line).fails(code, reason)?;
    }
    for line in ["quota list", "quota set alice --producer-byte-rate 1TiB", "quota delete bob"] {
        operators.alice(line).fails(1, "you lack the right")?;
    }
    expect_equal(admin("delete bob").on_terminal(&[("of the user bob? [y/N]", "n\n")])?.code, Some(1))?;
    expect_equal(&admin("list").json()?, &all)?;

    expect_equal(
        &admin("delete bob --limit request_percentage").json()?["limits"],
        &json!({ "request_percentage": 12.5 }),
    )?;
    expect_equal(admin("list bob").json()?[1]["limits"].as_object().map(|limits| limits.len()), Some(3))?;
    for owner in
        ["bob", "bob --client-id importer", "--default-user --default-client-id", "--ip 192.0.2.7", "--default-ip"]
    {
        expect_equal(&admin(&format!("delete {owner}")).json()?["deleted"], true)?;
    }
    expect_equal(&admin("delete bob --if-exists").json()?["deleted"], false)?;
    expect_equal(admin("list").json()?, json!([]))?;
    Ok(all)
}
