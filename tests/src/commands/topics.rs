//! `pollux topic`.

use super::invocation::{Invocation, expect_equal, expect_text, pollux};
use crate::cases::case::CaseContext;
use crate::cases::traps::records::{TIME, batch, produce};
use crate::{Result, topics};
use harness::free_ports;
use serde_json::{Value, json};

/// One field of each element of an array.
pub(crate) fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().into_iter().flatten().map(|row| row[field].clone()).collect()
}

/// The element with this name, or null.
pub(crate) fn named(rows: &Value, name: &str) -> Value {
    rows.as_array().into_iter().flatten().find(|row| row["name"] == name).cloned().unwrap_or_default()
}

/// No command waits for the one before it: a change has to be visible when its command ends.
pub(super) fn life(context: &mut CaseContext<'_>) -> Result<Value> {
    let run = |line| pollux(context, line);
    let created = run("topic create ~a ~b ~a -p 2 -r 1 --set retention.ms=3d").json()?;
    expect_equal(column(&created, "partition_count"), json!([2, 2]))?;
    expect_text(&run("topic list").text()?, &context.name("b 2 1"))?;
    expect_text(&run("topic describe ~a").text()?, "retention.ms topic 259200000")?;
    expect_equal(column(&run("topic create ~a ~c --if-not-exists").json()?, "created"), json!([false, true]))?;
    for (line, code, reason) in [
        ("topic create ~a ~d", 1, "--if-not-exists; the names after it were not tried"),
        ("topic create ~d/e", 1, "ASCII letters"),
        ("topic create ~d -r 9", 1, "pollux cluster nodes"),
        ("topic create ~d --set retention.ms", 2, "NAME=VALUE"),
        ("topic create ~d -p 10000", 1, "the rest with `pollux topic alter"),
        ("topic list -X security.protocl=SSL", 2, "no command reads the property security.protocl"),
        ("topic list -X ssl.trustore.location=a", 2, "no command reads"),
        ("topic describe ~d", 1, "does not exist"),
        ("topic alter ~a -p 1", 1, "cannot lose any"),
        ("topic alter ~a -p 9 --set retention.ms=soon", 1, "INVALID_CONFIG"),
        ("topic alter ~a --set retension.ms=1", 1, "did you mean retention.ms?"),
        ("topic alter ~a --reset retension.ms", 1, "did you mean retention.ms?"),
        ("topic alter ~a --set retention.ms=1 --reset retention.ms", 2, "named twice"),
        ("topic delete ~a ~d", 1, "does not exist"),
    ] {
        run(line).fails(code, reason)?;
    }
    let full = std::fs::File::options().write(true).open("/dev/full")?;
    let failed_twice = run("topic create ~a --json").command()?.stdout(full).output()?;
    expect_text(&String::from_utf8(failed_twice.stderr)?, "--if-not-exists")?;
    run("topic create").arg(&"x".repeat(40_000)).fails(2, "too long")?;

    let altered = run("topic alter ~a -p 3 --set retention.bytes=1GiB --reset retention.ms").json()?;
    expect_equal(column(&altered["settings"], "value"), json!(["1073741824", "-1"]))?;
    expect_equal(column(&run("topic describe ~a").json()?["partitions"], "end_offset"), json!([0, 0, 0]))?;

    let question = format!("Cluster {}: Delete 1 topic", context.address());
    expect_equal(run("topic delete ~a").on_terminal(&[(&question, "n\n")])?.code, Some(1))?;
    expect_text(&run("topic delete ~a").on_terminal(&[("[y/N]", "y\n")])?.out, "Deleted the topic")?;
    let deleted = run("topic delete ~a ~b ~c --if-exists").json()?;
    expect_equal(column(&deleted, "deleted"), json!([false, true, true]))?;
    expect_equal(named(&run("topic list").json()?, &context.name("c")), Value::Null)?;

    let nobody = ([127, 0, 0, 1], free_ports(1)?[0]).into();
    Invocation::at(nobody, "topic list").fails(1, "name another with --bootstrap-server")?;
    run("topic list --timeout 1d -b").arg(&format!("{nobody},{}", context.address())).text()?;
    Ok(json!([created, altered, deleted]))
}

pub(super) fn trim(context: &mut CaseContext<'_>) -> Result<Value> {
    let run = |line| pollux(context, line);
    let name = context.name("t");
    let raw = &mut context.raw();
    topics::create(raw, &name, 2, &[("retention.ms", "-1")])?;
    let batches = vec![(0, batch(&[10, 20, 30, 40, 50, 60], b"v")), (1, batch(&[10, 20], b"v"))];
    let bytes: usize = batches.iter().map(|(_, batch)| batch.len()).sum();
    raw.ask(9, &produce(&name, batches))?;
    expect_equal(&named(&run("topic list").json()?, &name)["size_bytes"], bytes)?;

    run("topic trim ~t --before 1").fails(2, "add --partition")?;
    run("topic trim ~t --before 3 -p 0,1").fails(1, "ends at offset 2")?;
    run("topic trim ~t --before start+7 -p 0").fails(1, "ends at offset 6")?;
    run("topic trim ~t --before 9000-01-01").fails(2, "is in the future")?;
    let dry = run("topic trim ~t --before now --dry-run").json()?;
    expect_equal(json!([dry["dry_run"], column(&dry["partitions"], "new_start_offset")]), json!([true, [6, 2]]))?;
    run("topic trim ~t --before end -p 0,2").fails(1, "does not exist")?;
    expect_text(&run("topic trim ~t --before end --dry-run").text()?, "0 0 6 6")?;
    let declined = run("topic trim ~t --before end").on_terminal(&[("8 records in 2 partitions", "\n")])?;
    expect_equal(declined.code, Some(1))?;
    let mut results = Vec::new();
    let by_time = format!("topic trim ~t --before @{}", TIME + 45);
    for (line, starts) in [
        ("topic trim ~t --before 1 -p 0", [1, 0]),
        ("topic trim ~t --before end-3", [3, 0]),
        (&by_time, [4, 2]),
        ("topic trim ~t --before 2 -p 0", [4, 2]),
    ] {
        results.push(run(line).json()?);
        expect_equal(column(&run("topic describe ~t").json()?["partitions"], "start_offset"), json!(starts))?;
    }
    run("topic alter ~t --set cleanup.policy=compact").text()?;
    expect_text(&run("topic trim ~t --before end -p 0 --json").run()?.out, r#""new_start_offset":null"#)?;
    Ok(json!(results))
}

pub(super) fn batches(context: &mut CaseContext<'_>) -> Result<Value> {
    let run = |line: &str| pollux(context, &format!("topic batches ~t {line}"));
    let name = context.name("t");
    let raw = &mut context.raw();
    topics::create(raw, &name, 2, &[("retention.ms", "-1")])?;
    // The large batches need several fetches.
    let large = vec![b'v'; 700_000];
    let sent = [batch(&[10, 30, 20], b"v"), batch(&[40], &large), batch(&[50], &large), batch(&[60, 70], b"v")];
    for bytes in &sent {
        raw.ask(9, &produce(&name, vec![(0, bytes.clone())]))?;
    }
    let all = run("-p 0").json()?;
    expect_equal(column(&all["batches"], "size_bytes"), json!(sent.each_ref().map(|bytes| bytes.len())))?;
    expect_equal(column(&all["batches"], "max_timestamp"), json!([30, 40, 50, 70].map(|time| TIME + time)))?;
    expect_text(&run("-p 0 -n 1").text()?, "0-2 3 94 none 2023-11-14T22:13:20.030Z 0 - - - data valid")?;
    for (range, firsts, next) in [
        ("--from 2 --until 4", json!([0, 3]), None),
        ("--from end-1", json!([5]), None),
        (&format!("--from @{} --count 2", TIME + 35), json!([3, 4]), Some(5)),
        ("--count 4", json!([0, 3, 4, 5]), None),
        ("--from end", json!([]), None),
    ] {
        let listed = run(&format!("-p 0 {range}")).json()?;
        expect_equal((range, column(&listed["batches"], "base_offset")), (range, firsts))?;
        expect_equal((range, listed["next_offset"].as_i64()), (range, next))?;
    }
    pollux(context, "produce ~t --partition 1 --compression zstd").input("a\n").text()?;
    let compressed = &run("-p 1").json()?["batches"][0];
    expect_equal(json!([compressed["codec"], compressed["record_count"]]), json!(["zstd", 1]))?;
    run("").fails(2, "add --partition")?;
    run("-p 2").fails(1, "does not exist")?;
    run("-p 0 --node 77").fails(1, "node 77 has no replica")?;
    run("-p 0 --from 5 --until 1").fails(2, "swap them")?;
    Ok(all)
}
