//! `pollux consume --group` beside other members, and with an output that blocks, closes or fails.

use super::support::{Running, create, json_lines, kcat, sorted_lines};
use crate::cases::case::CaseContext;
use crate::commands::invocation::{PATIENCE, expect_equal, expect_text, pollux};
use crate::{Result, tools, wait};
use harness::secured_run::kcat_arguments;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::process::Command;

const MEMBER: &str = "consume ~t --group ~g -X heartbeat.interval.ms=100";

/// The state of the group, the number of its members, and its lag.
fn standing(context: &CaseContext<'_>) -> Result<Value> {
    let group = pollux(context, "group describe ~g").json()?;
    Ok(json!([group["state"], group["members"].as_array().map(Vec::len), group["lag"]]))
}

fn wait_for_members(context: &CaseContext<'_>, count: usize) -> Result<()> {
    wait::until_success("a stable group", PATIENCE, || {
        let found = standing(context)?;
        expect_equal(json!([found[0], found[1]]), json!(["Stable", count]))
    })
}

/// Sends a record to each of three partitions.
fn send_round(context: &CaseContext<'_>, name: &str) -> Result<()> {
    let records = (0..3).map(|partition| json!({ "partition": partition, "value": format!("{name}{partition}") }));
    pollux(context, "produce ~t --input json").input(json_lines(records)).text().map(drop)
}

/// First `pollux` leads the group, and then kcat.
pub fn sharing(context: &mut CaseContext<'_>) -> Result<Value> {
    create(context, "t", 3)?;
    kcat(context, "-L -t ~t", "")?;
    let first = Running::pollux(context, MEMBER)?;
    wait_for_members(context, 1)?;
    let second = Running::pollux(context, MEMBER)?;
    let mut command = Command::new("kcat");
    command.args(["-b", &context.address().to_string(), "-qu", "-X", "heartbeat.interval.ms=100"]);
    command.args(["-X", "auto.offset.reset=earliest", "-X", "auto.commit.interval.ms=100"]).args(kcat_arguments());
    command.args(["-G", &context.name("g"), &context.name("t")]);
    let other = Running::start(command, false)?;
    wait_for_members(context, 3)?;
    send_round(context, "a")?;
    wait::until_success("commits", PATIENCE, || expect_equal(standing(context)?, json!(["Stable", 3, 0])))?;
    [&first, &second, &other].iter().try_for_each(|member| member.wait_for("a"))?;
    let mut all = first.stop(Signal::INT, 0)? + &second.stop(Signal::TERM, 0)?;
    expect_equal(&standing(context)?[1], 1)?;

    wait_for_members(context, 1)?;
    let third = Running::pollux(context, MEMBER)?;
    wait_for_members(context, 2)?;
    send_round(context, "b")?;
    ["b0", "b1"].iter().try_for_each(|value| third.wait_for(value))?;
    other.wait_for("b2")?;
    all += &(third.stop(Signal::TERM, 0)? + &other.output()?);
    expect_equal(sorted_lines(&all), ["a0", "a1", "a2", "b0", "b1", "b2"])?;
    Ok(json!(sorted_lines(&all)))
}

/// Kafka's consumer gets records only if the blocked member takes part in the rebalance.
pub fn blocked_output(context: &mut CaseContext<'_>) -> Result<Value> {
    create(context, "t", 2)?;
    // Each partition has more than a pipe holds, also with pages of 64 KiB.
    let lines: String = (0..3000).map(|number| format!("{number:0999}\n")).collect();
    pollux(context, "produce ~t").input(lines.clone()).text()?;
    let (blocked, out) = Running::piped(context, MEMBER)?;
    let line = "--topic ~t --group ~g --max-messages 1 --timeout-ms 100000".replace('~', &context.prefix);
    let words: Vec<&str> = line.split(' ').collect();
    let mut all = tools::need(tools::tool(context, tools::CONSUMER, &words, "")?, "Kafka's consumer")?.out;
    expect_equal(all.lines().count(), 1)?;
    expect_equal(blocked.stop(Signal::TERM, 0)?, "")?;
    all += &std::io::read_to_string(out)?;
    let expected = json!(["Empty", 0, 3000 - all.lines().count()]);
    expect_equal(&standing(context)?, &expected)?;

    let full = std::fs::File::options().write(true).open("/dev/full")?;
    let failed = pollux(context, MEMBER).arg("--until=end").command()?.stdout(full).output()?;
    expect_text(&String::from_utf8(failed.stderr)?, "error: writing to the standard output")?;
    expect_equal(standing(context)?, expected)?;
    all += &pollux(context, MEMBER).arg("--until=end").text()?;
    expect_equal(sorted_lines(&all) == sorted_lines(&lines), true)?;

    pollux(context, "produce ~t").input("last\n").text()?;
    let (unread, out) = Running::piped(context, MEMBER)?;
    drop(out);
    expect_equal(unread.ends_with(0)?, "")?;
    expect_equal(standing(context)?, json!(["Empty", 0, 0]))?;
    Ok(json!(all.len()))
}

pub fn changing_topic(context: &mut CaseContext<'_>) -> Result<Value> {
    create(context, "t", 1)?;
    pollux(context, "produce ~t").input("first\n").text()?;
    let consumers = [Running::pollux(context, MEMBER)?, Running::pollux(context, "consume ~t")?];
    consumers.iter().try_for_each(|consumer| consumer.wait_for("first"))?;
    pollux(context, "topic alter ~t --partitions 3").text()?;
    send_round(context, "a")?;
    consumers.iter().try_for_each(|consumer| consumer.wait_for("a2"))?;
    wait::until_success("commits", PATIENCE, || expect_equal(standing(context)?, json!(["Stable", 1, 0])))?;
    pollux(context, "topic delete ~t --yes").text()?;
    let mut printed = Vec::new();
    for consumer in consumers {
        let output = consumer.ends_with(1)?;
        let (records, error) = output.split_once("error: ").ok_or("no error")?;
        expect_text(error, "does not exist")?;
        printed = sorted_lines(records);
        expect_equal(&printed, &["a0", "a1", "a2", "first"])?;
    }
    Ok(json!(printed))
}
