//! Kafka's command-line tools, and kcat.

use crate::cases::case::{CaseContext, Skip};
use crate::node::secured_run::{kcat_arguments, tool_arguments};
use crate::process::{self, FinishedProcess};
use crate::{Result, jvm, topics, wait};
pub(crate) use harness::process::need;
use perf::producer_test::ProduceSummary;
use serde_json::{Value, json};
use std::process::Command;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(120);

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

pub const CASES: &[(&str, Run)] = &[
    ("tools/topics", topics),
    ("tools/console", console),
    ("tools/console-group", console_group),
    ("tools/perf-test", perf_test),
    ("tools/pollux-perf", pollux_perf),
    ("tools/get-offsets", get_offsets),
    ("tools/configs", configs),
    ("tools/consumer-groups", consumer_groups),
    ("tools/delete-records", delete_records),
    ("tools/log-dirs", log_dirs),
    ("tools/broker-api-versions", broker_api_versions),
    ("tools/features", features),
    ("tools/cluster", cluster),
    ("tools/metadata-quorum", metadata_quorum),
    ("tools/verifiable", verifiable),
    ("kcat/produce-consume", kcat_produce_consume),
    ("kcat/codecs", kcat_codecs),
    ("kcat/empty-topic", kcat_empty_topic),
    ("kcat/group", kcat_group),
    ("kcat/offsets-by-time", kcat_by_time),
];

pub(crate) const TOPICS: &str = "org.apache.kafka.tools.TopicCommand";
pub(crate) const PRODUCER: &str = "org.apache.kafka.tools.ConsoleProducer";
pub(crate) const CONSUMER: &str = "org.apache.kafka.tools.consumer.ConsoleConsumer";
pub(crate) const CONFIGS: &str = "org.apache.kafka.tools.ConfigCommand";
pub(crate) const GROUPS: &str = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand";
pub(crate) const OFFSETS: &str = "org.apache.kafka.tools.GetOffsetShell";

/// Runs a tool with `--bootstrap-server` and these arguments inside the shared JVM. Hundreds of processes would take
/// minutes.
pub(crate) fn tool(context: &CaseContext<'_>, class: &str, words: &[&str], input: &str) -> Result<FinishedProcess> {
    let address = context.address().to_string();
    let words = [&["--bootstrap-server", &address], words].concat();
    there_is(class, context.java.borrow_mut().tool(class, &words, input)?)
}

/// Runs a tool in its own process.
fn started(context: &CaseContext<'_>, class: &str, words: &[&str], input: &str) -> Result<FinishedProcess> {
    let mut command = jvm::java(&jvm::quick_options(), &[])?;
    command.arg(class).args(tool_arguments()).args(["--bootstrap-server", &context.address().to_string()]).args(words);
    there_is(class, process::run(command, class, input.as_bytes(), PATIENCE)?)
}

/// Fails if the class of the tool does not exist. Otherwise two brokers would look equal.
fn there_is(class: &str, finished: FinishedProcess) -> Result<FinishedProcess> {
    let missing = ["Could not find or load main class", "ClassNotFoundException"];
    match missing.iter().any(|text| finished.err.contains(text)) {
        true => Err(format!("{class} is not in the jars:\n{}", finished.err).into()),
        false => Ok(finished),
    }
}

/// The output of a tool without times and other numbers that differ from run to run.
fn told(finished: &FinishedProcess) -> Value {
    let keep =
        |text: &str| text.lines().map(str::trim_end).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n");
    json!({ "success": finished.success, "out": keep(&finished.out) })
}

/// The sorted lines of the output.
fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().map(str::trim_end).filter(|line| !line.is_empty()).collect();
    lines.sort_unstable();
    lines
}

/// The option of kafka-topics for so many partitions. A controller places replicas at random, so in a cluster the option
/// names them.
pub(crate) fn placement(context: &CaseContext<'_>, partitions: u32) -> Result<String> {
    let brokers: Vec<String> = topics::broker_ids(&mut context.raw())?.iter().map(i32::to_string).collect();
    Ok(match brokers.len() {
        1 => format!("--partitions={partitions}"),
        _ => format!("--replica-assignment={}", vec![brokers.join(":"); partitions as usize].join(",")),
    })
}

fn create(context: &CaseContext<'_>, topic: &str, partitions: u32) -> Result<()> {
    let words = ["--create", "--topic", topic, &placement(context, partitions)?];
    need(tool(context, TOPICS, &words, "")?, "kafka-topics --create")?;
    told_of(context, topic, partitions as i32)
}

/// Waits until the broker knows the new partitions. Brokers apply a change after the response, and the tools ask a
/// few milliseconds later.
fn told_of(context: &CaseContext<'_>, topic: &str, partitions: i32) -> Result<()> {
    topics::wait_until_usable(&mut context.raw(), topic, partitions)
}

/// Runs a tool until its output contains the text, or no longer contains it.
fn once(run: impl Fn() -> Result<FinishedProcess>, text: &str, is_said: bool) -> Result<FinishedProcess> {
    wait::until(text, PATIENCE, || Ok(Some(run()?).filter(|finished| finished.out.contains(text) == is_said)))
}

/// Removes ids and offsets from a description.
fn without_ids(text: &str) -> String {
    text.split_whitespace()
        .scan(false, |after, word| {
            let hidden = *after;
            *after = word == "TopicId:";
            Some(if hidden { "<id>" } else { word })
        })
        .collect::<Vec<_>>()
        .join(" ")
}

fn topics(context: &mut CaseContext<'_>) -> Result<Value> {
    let topic = context.name("made");
    let created = tool(
        context,
        TOPICS,
        &["--create", "--topic", &topic, &placement(context, 3)?, "--config", "retention.ms=5000"],
        "",
    )?;
    told_of(context, &topic, 3)?;
    let again = tool(context, TOPICS, &["--create", "--topic", &topic], "")?;
    let listed = tool(context, TOPICS, &["--list"], "")?;
    let described = tool(context, TOPICS, &["--describe", "--topic", &topic], "")?;
    let five = placement(context, 5)?;
    let mut words = vec!["--alter", "--topic", &topic, "--partitions=5", &five];
    // For one node, the last two are the same.
    words.dedup();
    let altered = tool(context, TOPICS, &words, "")?;
    told_of(context, &topic, 5)?;
    let grown = tool(context, TOPICS, &["--describe", "--topic", &topic], "")?;
    let deleted = tool(context, TOPICS, &["--delete", "--topic", &topic], "")?;
    once(|| tool(context, TOPICS, &["--list"], ""), &topic, false)?;
    let missing = tool(context, TOPICS, &["--describe", "--topic", &topic], "")?;
    Ok(json!({
        "created": told(&created),
        "again": again.success,
        "listed": listed.out.lines().any(|line| line == topic),
        "described": without_ids(&described.out),
        "altered": told(&altered),
        "grown": without_ids(&grown.out),
        "deleted": told(&deleted),
        "missing": missing.success,
    }))
}

fn console(context: &mut CaseContext<'_>) -> Result<Value> {
    let topic = context.name("console");
    create(context, &topic, 1)?;
    let lines = "k1:first\nk2:second\nk3:third\n";
    let words = ["--topic", &topic, "--reader-property", "parse.key=true", "--reader-property", "key.separator=:"];
    let produced = started(context, PRODUCER, &words, lines)?;
    let words = [
        "--topic",
        &topic,
        "--from-beginning",
        "--max-messages",
        "3",
        "--timeout-ms",
        "60000",
        "--formatter-property",
        "print.key=true",
        "--formatter-property",
        "print.offset=true",
        "--formatter-property",
        "print.partition=true",
    ];
    let consumed = started(context, CONSUMER, &words, "")?;
    let none =
        tool(context, CONSUMER, &["--topic", &topic, "--timeout-ms", "1500", "--offset", "3", "--partition", "0"], "")?;
    Ok(json!({ "produced": produced.success, "consumed": told(&consumed), "none": none.out }))
}

fn console_group(context: &mut CaseContext<'_>) -> Result<Value> {
    let (topic, group) = (context.name("grouped"), context.name("console-group"));
    create(context, &topic, 1)?;
    let mut rounds = Vec::new();
    for round in 0..2 {
        need(
            tool(context, PRODUCER, &["--topic", &topic], &format!("a{round}\nb{round}\n"))?,
            "kafka-console-producer",
        )?;
        let words =
            ["--topic", &topic, "--group", &group, "--from-beginning", "--max-messages", "2", "--timeout-ms", "60000"];
        rounds.push(told(&tool(context, CONSUMER, &words, "")?));
    }
    Ok(json!(rounds))
}

fn perf_test(context: &mut CaseContext<'_>) -> Result<Value> {
    let topic = context.name("perf");
    create(context, &topic, 3)?;
    let mut found = Vec::new();
    for acks in ["1", "all"] {
        let acks = format!("acks={acks}");
        let words = [
            "--topic",
            &topic,
            "--num-records",
            "20000",
            "--record-size",
            "500",
            "--throughput",
            "-1",
            "--command-property",
            &acks,
        ];
        let produced =
            need(tool(context, "org.apache.kafka.tools.ProducerPerformance", &words, "")?, "kafka-producer-perf-test")?;
        found.push(produced.out.lines().last().is_some_and(|line| line.starts_with("20000 records sent")));
    }
    let words = ["--topic", &topic, "--num-records", "40000", "--timeout", "60000"];
    let consumed =
        need(tool(context, "org.apache.kafka.tools.ConsumerPerformance", &words, "")?, "kafka-consumer-perf-test")?;
    let count = consumed.out.lines().last().and_then(|line| line.split(", ").nth(4)).unwrap_or_default().to_owned();
    Ok(json!({ "produced": found, "consumed": count }))
}

/// `pollux perf` sends at the same rate as Kafka's tool, at the same time, and reads as many records.
fn pollux_perf(context: &mut CaseContext<'_>) -> Result<Value> {
    /// Kafka's tool needs some milliseconds to begin and to end, so a short run would be slower than its rate.
    const RECORDS: &str = "10000";
    const DIFFERENCE_MAX: f64 = 0.02;
    let (theirs, ours) = (context.name("their-rate"), context.name("our-rate"));
    create(context, &theirs, 1)?;
    create(context, &ours, 1)?;
    let address = context.address().to_string();
    let pollux = |words: &[&str]| -> Result<Command> {
        let mut command = Command::new(crate::subject::program()?);
        command.args(["perf", words[0], "--bootstrap-server", &address]).args(tool_arguments()).args(&words[1..]);
        Ok(command)
    };
    let words = |topic| ["--topic", topic, "--num-records", RECORDS, "--record-size", "1000", "--throughput", "1000"];
    let command = pollux(&[&["produce"], &words(&ours)[..]].concat())?;
    let running = std::thread::spawn(move || process::run(command, "pollux perf produce", b"", PATIENCE));
    let kafka = tool(context, "org.apache.kafka.tools.ProducerPerformance", &words(&theirs), "")?;
    let pollux_sent = running.join().map_err(|_| "the thread of `pollux perf` panicked")??;
    let summary = |finished: FinishedProcess, what: &str| -> Result<ProduceSummary> {
        let finished = need(finished, what)?;
        ProduceSummary::find(&finished.out)
            .ok_or_else(|| format!("{what} printed no summary:\n{}", finished.out).into())
    };
    let kafka = summary(kafka, "kafka-producer-perf-test")?;
    let pollux_sent = summary(pollux_sent, "pollux perf produce")?;
    let ratio = pollux_sent.records_per_second / kafka.records_per_second;
    if (ratio - 1.0).abs() > DIFFERENCE_MAX {
        // Both have the same schedule, so one of them was late.
        return Err(wait::TimedOut(format!("the rates differ by more than 2 %:\n{kafka:?}\n{pollux_sent:?}")).into());
    }
    let words = ["--topic", &theirs, "--num-records", RECORDS];
    let read = process::run(pollux(&[&["consume"], &words[..]].concat())?, "pollux perf consume", b"", PATIENCE)?;
    let read = need(read, "pollux perf consume")?;
    let count = |out: &str| out.lines().last().and_then(|line| line.split(", ").nth(4)).unwrap_or_default().to_owned();
    Ok(json!({ "sent": [kafka.records, pollux_sent.records], "read": count(&read.out) }))
}

fn get_offsets(context: &mut CaseContext<'_>) -> Result<Value> {
    let topic = context.name("offsets");
    create(context, &topic, 2)?;
    need(tool(context, PRODUCER, &["--topic", &topic], "a\nb\nc\n")?, "kafka-console-producer")?;
    let mut found = Vec::new();
    for time in ["-1", "-2", "-3", "earliest", "latest", "max-timestamp", "earliest-local"] {
        let finished = tool(context, OFFSETS, &["--topic", &topic, "--time", time], "")?;
        // The producer chooses the partitions, so only the sum of their offsets is compared.
        let sum: i64 =
            finished.out.lines().filter_map(|line| line.rsplit(':').next()?.trim().parse::<i64>().ok()).sum();
        let sum = if time == "-3" || time == "max-timestamp" { i64::from(sum >= 0) } else { sum };
        found.push(json!([time, finished.success, finished.out.lines().count(), sum]));
    }
    Ok(json!(found))
}

fn configs(context: &mut CaseContext<'_>) -> Result<Value> {
    let topic = context.name("configured");
    create(context, &topic, 1)?;
    let entity = ["--entity-type", "topics", "--entity-name", &topic];
    let run = |words: &[&str]| tool(context, CONFIGS, &[&entity[..], words].concat(), "");
    let altered = run(&["--alter", "--add-config", "retention.ms=60000,cleanup.policy=compact"])?;
    let described = once(|| run(&["--describe"]), "retention.ms=60000", true)?;
    let all = run(&["--describe", "--all"])?;
    let removed = run(&["--alter", "--delete-config", "retention.ms"])?;
    let rest = once(|| run(&["--describe"]), "retention.ms", false)?;
    let refused = run(&["--alter", "--add-config", "no.such=1"])?;
    let broker = tool(context, CONFIGS, &["--entity-type", "brokers", "--entity-name", "1", "--describe"], "")?;
    Ok(json!({
        "altered": told(&altered),
        "described": sorted(&described.out),
        "all": sorted(&all.out),
        "removed": told(&removed),
        "rest": sorted(&rest.out),
        "refused": refused.success,
        "broker": told(&broker),
    }))
}

fn consumer_groups(context: &mut CaseContext<'_>) -> Result<Value> {
    let (topic, group) = (context.name("consumed"), context.name("the-group"));
    create(context, &topic, 1)?;
    need(tool(context, PRODUCER, &["--topic", &topic], "a\nb\nc\nd\n")?, "kafka-console-producer")?;
    let words =
        ["--topic", &topic, "--group", &group, "--from-beginning", "--max-messages", "4", "--timeout-ms", "60000"];
    need(tool(context, CONSUMER, &words, "")?, "kafka-console-consumer")?;
    let run = |words: &[&str]| tool(context, GROUPS, words, "");
    let listed = run(&["--list"])?;
    let described = run(&["--describe", "--group", &group])?;
    let state = run(&["--describe", "--group", &group, "--state"])?;
    let reset = run(&["--reset-offsets", "--group", &group, "--topic", &topic, "--to-offset", "1", "--execute"])?;
    let shifted = run(&["--reset-offsets", "--group", &group, "--topic", &topic, "--shift-by", "2", "--execute"])?;
    let again = run(&["--describe", "--group", &group])?;
    let no_offsets = run(&["--delete-offsets", "--group", &group, "--topic", &topic])?;
    let deleted = run(&["--delete", "--group", &group])?;
    let missing = run(&["--delete", "--group", &group])?;
    let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>().join(" ");
    let address = context.address().to_string();
    let plain = |text: &str| words(&text.replace(&address, "<address>"));
    Ok(json!({
        "listed": listed.out.lines().any(|line| line == group),
        "described": plain(&described.out),
        "state": plain(&state.out),
        "reset": plain(&reset.out),
        "shifted": plain(&shifted.out),
        "again": plain(&again.out),
        "no offsets": plain(&no_offsets.out),
        "deleted": told(&deleted),
        "missing": missing.success,
    }))
}

fn delete_records(context: &mut CaseContext<'_>) -> Result<Value> {
    let topic = context.name("trimmed");
    create(context, &topic, 1)?;
    need(tool(context, PRODUCER, &["--topic", &topic], "a\nb\nc\n")?, "kafka-console-producer")?;
    let scratch = crate::node::scratch_folder("records")?;
    let file = scratch.path().join("offsets.json");
    let wanted = json!({ "partitions": [{ "topic": topic, "partition": 0, "offset": 2 }], "version": 1 });
    std::fs::write(&file, wanted.to_string())?;
    let path = file.display().to_string();
    let deleted = tool(context, "org.apache.kafka.tools.DeleteRecordsCommand", &["--offset-json-file", &path], "")?;
    let earliest = tool(context, OFFSETS, &["--topic", &topic, "--time", "-2"], "")?;
    Ok(json!({ "deleted": told(&deleted), "earliest": told(&earliest) }))
}

fn log_dirs(context: &mut CaseContext<'_>) -> Result<Value> {
    let topic = context.name("located");
    create(context, &topic, 2)?;
    let finished = tool(context, "org.apache.kafka.tools.LogDirsCommand", &["--describe", "--topic-list", &topic], "")?;
    let line = finished.out.lines().find(|line| line.starts_with('{')).unwrap_or("null");
    let told: Value = serde_json::from_str(line)?;
    let directory = &told["brokers"][0]["logDirs"][0];
    Ok(json!({
        "broker": told["brokers"][0]["broker"],
        "error": directory["error"],
        "partitions": directory["partitions"].as_array().map(Vec::len),
        "lag": directory["partitions"][0]["offsetLag"],
    }))
}

fn broker_api_versions(context: &mut CaseContext<'_>) -> Result<Value> {
    let finished = tool(context, "org.apache.kafka.tools.BrokerApiVersionsCommand", &[], "")?;
    // The two brokers have different APIs, so only the success of the tool is compared.
    Ok(json!({ "success": finished.success, "produce": finished.out.contains("Produce(0): 0 to 13 [usable: 13]") }))
}

fn features(context: &mut CaseContext<'_>) -> Result<Value> {
    let finished = tool(context, "org.apache.kafka.tools.FeatureCommand", &["describe"], "")?;
    let level = |name: &str| {
        let line = finished.out.lines().find(|line| line.contains(name)).unwrap_or_default();
        line.split("FinalizedVersionLevel:").nth(1).and_then(|rest| rest.split_whitespace().next()).map(str::to_owned)
    };
    Ok(json!({
        "success": finished.success,
        "metadata.version": level("metadata.version"),
        "eligible.leader.replicas.version": level("eligible.leader.replicas.version"),
        "transaction.version": level("transaction.version"),
        "group.version": level("group.version"),
        "share.version": level("share.version"),
        "streams.version": level("streams.version"),
        "kraft.version": level("kraft.version"),
    }))
}

fn cluster(context: &mut CaseContext<'_>) -> Result<Value> {
    let run = |subcommand: &str| {
        let words = [subcommand, "--bootstrap-server", &context.address().to_string()];
        context.java.borrow_mut().tool("org.apache.kafka.tools.ClusterTool", &words, "")
    };
    let (id, endpoints) = (run("cluster-id")?, run("list-endpoints")?);
    let id = id.out.trim().strip_prefix("Cluster ID: ").map(str::len);
    Ok(json!({ "length of the id": id, "endpoints": endpoints.success, "lines": endpoints.out.lines().count() }))
}

fn metadata_quorum(context: &mut CaseContext<'_>) -> Result<Value> {
    const CLASS: &str = "org.apache.kafka.tools.MetadataQuorumCommand";
    let mut found = Vec::new();
    for what in ["--status", "--replication"] {
        let finished = tool(context, CLASS, &["describe", what], "")?;
        let words: Vec<&str> = finished.out.split_whitespace().collect();
        let follows = |name: &str| words.iter().position(|word| *word == name).and_then(|at| words.get(at + 1));
        found.push(json!([finished.success, follows("LeaderId:"), words.contains(&"Leader")]));
    }
    Ok(json!(found))
}

fn verifiable(context: &mut CaseContext<'_>) -> Result<Value> {
    let topic = context.name("verified");
    create(context, &topic, 1)?;
    let words = ["--topic", &topic, "--max-messages", "500", "--acks", "-1"];
    // These tools print from other threads, so their output is complete only when the process ends.
    let produced = started(context, "org.apache.kafka.tools.VerifiableProducer", &words, "")?;
    let acked = produced.out.lines().filter(|line| line.contains("producer_send_success")).count();
    let group = context.name("verifiers");
    let words = ["--topic", &topic, "--group-id", &group, "--max-messages", "500"];
    let consumed = started(context, "org.apache.kafka.tools.VerifiableConsumer", &words, "")?;
    let read: u64 = consumed
        .out
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .filter(|event| event["name"] == "records_consumed")
        .filter_map(|event| event["count"].as_u64())
        .sum();
    Ok(json!({ "produced": produced.success, "acked": acked, "consumed": consumed.success, "read": read }))
}

pub(crate) fn kcat(context: &CaseContext<'_>, words: &[&str], input: &str) -> Result<FinishedProcess> {
    let mut command = Command::new("kcat");
    command.args(["-b", &context.address().to_string(), "-q"]).args(kcat_arguments()).args(words);
    match process::run(command, "kcat", input.as_bytes(), PATIENCE) {
        Err(fault) if fault.to_string().contains("does not start") => Err(Skip("kcat is not installed".into()).into()),
        other => other,
    }
}

fn kcat_produce_consume(context: &mut CaseContext<'_>) -> Result<Value> {
    let topic = context.name("kcat");
    create(context, &topic, 2)?;
    let lines: String = (0..100).map(|i| format!("key{i}:value{i}\n")).collect();
    let produced = kcat(context, &["-P", "-t", &topic, "-K", ":", "-p", "1", "-H", "h=1"], &lines)?;
    let consumed = kcat(context, &["-C", "-t", &topic, "-e", "-o", "beginning", "-f", "%p %o %k %s %h\\n"], "")?;
    let tail = kcat(context, &["-C", "-t", &topic, "-p", "1", "-e", "-o", "-3", "-f", "%o %s\\n"], "")?;
    let metadata = kcat(context, &["-L", "-t", &topic, "-J"], "")?;
    let metadata: Value = serde_json::from_str(&metadata.out)?;
    Ok(json!({
        "produced": produced.success,
        "consumed": sorted(&consumed.out),
        "tail": told(&tail),
        "topics": metadata["topics"],
    }))
}

fn kcat_codecs(context: &mut CaseContext<'_>) -> Result<Value> {
    let topic = context.name("kcat-codecs");
    create(context, &topic, 1)?;
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let lines: String = (0..50).map(|i| format!("{codec}-{i}-{}\n", "x".repeat(100))).collect();
        need(kcat(context, &["-P", "-t", &topic, "-z", codec], &lines)?, "kcat -P")?;
    }
    let consumed = kcat(context, &["-C", "-t", &topic, "-e", "-o", "beginning", "-f", "%o %s\\n"], "")?;
    Ok(told(&consumed))
}

fn kcat_empty_topic(context: &mut CaseContext<'_>) -> Result<Value> {
    let topic = context.name("kcat-empty");
    create(context, &topic, 1)?;
    let consumed = kcat(context, &["-C", "-t", &topic, "-e", "-o", "beginning"], "")?;
    let missing =
        kcat(context, &["-C", "-t", &context.name("kcat-missing"), "-e", "-X", "allow.auto.create.topics=false"], "")?;
    Ok(json!({ "consumed": told(&consumed), "missing": missing.success }))
}

fn kcat_group(context: &mut CaseContext<'_>) -> Result<Value> {
    let (topic, group) = (context.name("kcat-grouped"), context.name("kcat-group"));
    create(context, &topic, 1)?;
    let mut rounds = Vec::new();
    for round in 0..2 {
        need(kcat(context, &["-P", "-t", &topic], &format!("a{round}\nb{round}\n"))?, "kcat -P")?;
        let words = ["-G", &group, "-c", "2", "-X", "auto.offset.reset=earliest", &topic];
        rounds.push(told(&kcat(context, &words, "")?));
    }
    Ok(json!(rounds))
}

fn kcat_by_time(context: &mut CaseContext<'_>) -> Result<Value> {
    let topic = context.name("kcat-times");
    create(context, &topic, 1)?;
    need(kcat(context, &["-P", "-t", &topic], "a\nb\n")?, "kcat -P")?;
    let mut found = Vec::new();
    // One time before all records and one after them.
    for time in ["1000000000000", "4000000000000"] {
        found.push(told(&kcat(context, &["-Q", "-t", &format!("{topic}:0:{time}")], "")?));
    }
    Ok(json!(found))
}
