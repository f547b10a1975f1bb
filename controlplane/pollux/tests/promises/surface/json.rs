//! The keys of all JSON output with their types, and the values of the keys that have a fixed set of them.

use super::{Facts, source};
use crate::common::{Running, until};
use crate::promises::executable::Executable;
use crate::promises::stored::{Ending, FurtherEntries, StoredDirectory};
use nvme_format::journal::CommitKind;
use nvme_format::superblock::{FlushMethod, MEDIA_FORMAT};
use nvme_tools::{
    CheckReport, CheckStatus, Finding, GivenUpOffsets, Loss, Prediction, RepairReport, Severity, SuspectPartition,
};
use serde_json::{Value, json};

/// Programs compare the values of these keys with fixed words.
const FIXED: [&str; 11] =
    ["status", "severity", "what", "event", "is", "end", "state", "part", "codec", "flush", "fate"];

pub fn add(path: &str, value: &Value, facts: &mut Facts) {
    let kind = match value {
        Value::Null => None,
        Value::Bool(_) => Some("boolean"),
        Value::Number(_) => Some("number"),
        Value::String(text) => {
            if FIXED.iter().any(|key| path.ends_with(&format!(".{key}"))) {
                facts.insert(format!("json {path} = {text}"));
            }
            Some("string")
        }
        Value::Array(values) => {
            values.iter().for_each(|value| add(&format!("{path}[]"), value, facts));
            Some("array")
        }
        Value::Object(values) => {
            values.iter().for_each(|(key, value)| add(&format!("{path}.{key}"), value, facts));
            return;
        }
    };
    // A null says nothing about the type.
    facts.insert(format!("json {path}"));
    facts.extend(kind.map(|kind| format!("json {path} is a {kind}")));
}

pub fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn add_dump(pollux: &Executable, path: &str, what: &str, facts: &mut Facts) {
    for line in pollux.run(&["dump", path, what, "--json"]).out.lines().map(parse) {
        add(&format!("dump {} ", line["kind"].as_str().expect("a kind")), &line, facts);
    }
}

/// The tools read stored directories, so their output is the same on every machine.
pub fn of_tools(pollux: &Executable, facts: &mut Facts) {
    // Each journal has some other kinds of records.
    for format in 1..MEDIA_FORMAT {
        let data = StoredDirectory { format, ending: Ending::Killed }.unpack();
        add_dump(pollux, data.path().to_str().expect("text"), "lanes", facts);
    }
    for ending in [Ending::Stopped, Ending::Killed] {
        let data = StoredDirectory { format: MEDIA_FORMAT, ending }.unpack();
        let path = data.path().to_str().expect("text");
        for tool in ["check", "repair"] {
            add(&format!("{tool} "), &parse(&pollux.run(&[tool, path, "--json"]).out), facts);
        }
        for what in
            ["superblock", "regions", "roots", "lanes", "partitions", "compressed-0", "compacted-0", "transactions-0"]
        {
            add_dump(pollux, path, what, facts);
        }
        let segment = format!("{path}/segment");
        add("export ", &parse(&pollux.run(&["export", path, "plain-0", &segment]).out), facts);
        add("import ", &parse(&pollux.run(&["import", path, "late-1", &segment]).out), facts);
    }
}

/// The commands for a stopped node with several drives, one of which is missing.
pub fn of_drives(pollux: &Executable, facts: &mut Facts) {
    let data = StoredDirectory { format: MEDIA_FORMAT, ending: Ending::Stopped }.unpack();
    let (path, further) = (data.path().to_str().expect("text"), FurtherEntries::new());
    let log_dirs = further.option(data.path());
    let list = || parse(&pollux.run(&["drive", "list", "--json", &log_dirs]).out);
    add("drive list ", &list(), facts);
    let code = pollux.run(&["drive", "add", &log_dirs, "--set=size=64MiB", "--set=lane_ring=4MiB"]).code;
    facts.insert(format!("exit {code}: pollux drive add"));
    std::fs::remove_file(list()[2]["device"].as_str().expect("a device")).expect("removed");
    add("drive list ", &list(), facts);
    for tool in ["check", "repair"] {
        let outcome = pollux.run(&[tool, path, "--json"]);
        add(&format!("{tool} "), &parse(&outcome.out), facts);
        facts.insert(format!("exit {}: pollux {tool} WITHOUT-A-DRIVE", outcome.code));
    }
    add_dump(pollux, path, "superblock", facts);
}

/// The line with which a process says that it is ready.
pub fn of_processes(pollux: &Executable, facts: &mut Facts) {
    let [data, unused] = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    let commands = [
        (&["dataplane"][..], &data),
        (&["controlplane"], &data),
        (&["start", "--ephemeral"], &unused),
        (&["start", "--ephemeral", "--console"], &unused),
    ];
    let mut processes = commands.map(|(words, data)| (words.join(" "), pollux.spawn(words, data.path(), 1)));
    for (command, process) in &processes {
        let is_json = |line: &&str| line.starts_with('{') && line.ends_with('}');
        let line = until("a line of JSON", || process.log().lines().find(is_json).map(parse));
        add(&format!("{command} "), &line, facts);
    }
    let (_, dataplane) = &processes[0];
    dataplane.process.expect_stop();
    for (command, process) in processes.iter_mut().rev() {
        facts.insert(format!("exit {}: pollux {command}, after SIGTERM", process.stop().code().expect("a code")));
    }
    let refused = pollux.run(&["start", "--ephemeral", "--log-format=json", "--set=cores=x"]);
    add("log ", &parse(&refused.log), facts);
}

pub fn of_perf(pollux: &Executable, node: &Running, facts: &mut Facts) {
    let (address, report) = (node.address().to_string(), tempfile::NamedTempFile::new().expect("a file"));
    let common =
        ["--bootstrap-server", &address, "--topic", "measured", "--json", report.path().to_str().expect("text")];
    for command in [
        "produce --create-topic --num-records 20 --throughput 200 --reporting-interval 1",
        "consume --reporting-interval 1",
        "end-to-end --num-records 5",
    ] {
        let words: Vec<&str> = command.split(' ').collect();
        let outcome = pollux.run(&[&["perf"], &words[..], &common].concat());
        assert_eq!(outcome.code, 0, "{}", outcome.log);
        let mut found = Facts::new();
        add(&format!("perf {} ", words[0]), &parse(&std::fs::read_to_string(report.path()).expect("read")), &mut found);
        // Whether a run has intervals depends on its speed. Their keys come from the source below.
        facts.extend(found.into_iter().filter(|fact| !fact.contains(".intervals[]")));
    }
    for (command, file) in
        [("produce", "perf/tool/src/measurements/produce.rs"), ("consume", "perf/tool/src/measurements/consume.rs")]
    {
        let text = source(file);
        let interval =
            text.split_once("\"end_seconds\"").and_then(|(_, rest)| rest.split_once("})")).expect("an interval").0;
        let keys = interval.split('"').skip(1).step_by(2).chain(["end_seconds"]);
        facts.extend(keys.map(|key| format!("json perf {command} .intervals[] has {key}")));
    }
}

/// Output that needs damage, or a network port. The executable prints these same types.
pub fn of_rare_reports(facts: &mut Facts) {
    let text = String::new;
    let finding = |severity| Finding { severity, place: text(), text: text(), partition: Some(text()), from: Some(0) };
    for status in [CheckStatus::Suspect, CheckStatus::Damaged] {
        let report = CheckReport {
            status,
            prediction: Prediction {
                error: Some(text()),
                rejected: vec![(0, 0)],
                older_checkpoints: vec![0],
                ..Default::default()
            },
            suspects: vec![SuspectPartition { partition: text(), from: 0, end: 0 }],
            findings: [Severity::Recoverable, Severity::Suspect, Severity::Damage].map(finding).into(),
            given_up: vec![GivenUpOffsets { partition: text(), from: 0, to: 0 }],
            ..Default::default()
        };
        add("check ", &json!(report), facts);
    }
    let losses = vec![
        Loss::Records { partition: text(), from: 0, end: 0 },
        Loss::Offsets { partition: text(), from: 0, to: 0, ends_log: true },
        Loss::Partition { partition: text() },
        Loss::Shard { shard: 0 },
        Loss::Commit { block: 0 },
    ];
    add("repair ", &json!(RepairReport { accepted: true, losses, left: vec![text()], audit: vec![text()] }), facts);
    for method in [FlushMethod::Unknown, FlushMethod::DurableWrite, FlushMethod::WriteThenFlush] {
        add("dump superblock ", &json!({ "flush": format!("{method:?}") }), facts);
    }
    for kind in [CommitKind::Records, CommitKind::Wrap, CommitKind::Marker, CommitKind::Stop] {
        add("dump commit ", &json!({ "is": format!("{kind:?}").to_lowercase() }), facts);
    }
    let address = ([127, 0, 0, 1], 1).into();
    let row = inspect::ConnectionRow {
        core: 0,
        local: address,
        peer: address,
        state: "ESTABLISHED".into(),
        round_trip_micros: Some(0),
        retransmissions: 0,
        congestion_window: 0,
        send_window: 0,
        receive_window: 0,
        unacknowledged: 0,
        unread: 0,
    };
    add("connections ", &json!(row), facts);
    let monitor = source("dataplane/core/src/clients/port_monitor.rs");
    for state in monitor.lines().filter(|line| line.contains("TcpState::")).filter_map(|line| line.split('"').nth(1)) {
        add("connections ", &json!({ "state": state }), facts);
    }
}

/// The stored directories lack some kinds of lines, such as those about damage. So this reads all kinds, keys and fixed
/// values from the code that prints them.
pub fn of_all_dump_lines(facts: &mut Facts) {
    let mut add_literals = |what: &str, text: &str, before: &str| {
        let literals: Vec<&str> = text.split(before).skip(1).filter_map(|rest| rest.split('"').next()).collect();
        assert!(!literals.is_empty(), "the code has no {before} any more: tell this test where to find each {what}");
        facts.extend(literals.iter().map(|literal| format!("json dump has the {what} {literal}")));
    };
    let printing = source("nvme/tools/src/contents/dump.rs") + &source("nvme/tools/src/contents/dump_line.rs");
    add_literals("key", &printing, ".with(\"");
    add_literals("kind", &printing, "DumpLine::new(\"");
    add_literals("kind", &printing, " line(\"");
    add_literals("state", &printing, ".with(\"state\", \"");
    add_literals("state", &printing, " => \"");
    add_literals("state", &printing, " { \"");
    add_literals("end of a lane", &source("nvme/tools/src/layout/journal_walk.rs"), " => \"");
    let records = source("nvme/format/src/record.rs");
    let table =
        records.split_once("\nstored_changes! {").and_then(|(_, rest)| rest.split_once("\n}")).expect("a table").0;
    add_literals("kind", &table.replace("\" ", "\"_"), " \"");
}
