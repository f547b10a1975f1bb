//! What the scenario `conformance/groups/commands.txt` cannot show: terminals, many groups, and open transactions.

use super::invocation::{expect_equal, expect_text, pollux};
use crate::cases::case::CaseContext;
use crate::cases::traps::records::{batch, produce};
use crate::transactional::{NamedTopic, RawProducer, TransactionProtocol, insist};
use crate::{Result, topics};
use admin_client::{GroupKind, Seek, SeekTarget};
use client::{ClientConfig, Cluster, Properties, SeekPosition};
use harness::secured_run::tool_arguments;
use serde_json::{Value, json};
use std::fs::File;
use std::path::PathBuf;

fn connect(context: &CaseContext<'_>) -> Result<Cluster> {
    let file = tool_arguments().pop().map(PathBuf::from);
    let properties = Properties::read(file.as_deref(), &[format!("bootstrap.servers={}", context.address())])?;
    Ok(Cluster::connect(&ClientConfig::new(properties)?)?)
}

/// Any client can give a group a name with control characters.
pub(super) fn on_a_terminal(context: &mut CaseContext<'_>) -> Result<Value> {
    topics::create(&mut context.raw(), &context.name("t"), 1, &[])?;
    let name = context.name("a\x1b[2J\n\u{9b}\u{202e}");
    let shown = context.name(r"a\x1b[2J\n\u{9b}\u{202e}");
    let with_name = |line| pollux(context, line).arg(&name);
    let list = || pollux(context, "group list --prefix ~");
    with_name("group seek --to end -t ~t --create").text()?;
    expect_equal(&list().json()?[0]["name"], &name)?;
    let mut screens = Vec::new();
    for (command, answer, code) in [
        (list(), None, 0),
        (with_name("group delete"), Some("\n"), 1),
        (with_name("group describe"), None, 0),
        (with_name("group delete"), Some("y\n"), 0),
        (with_name("group delete --yes"), None, 1),
    ] {
        let finished = command.on_terminal(answer.map(|answer| ("[y/N] ", answer)).as_slice())?;
        expect_text(&finished.out, &shown)?;
        expect_equal(finished.out.find(['\x1b', '\u{9b}', '\u{202e}']), None)?;
        expect_equal(finished.code, Some(code))?;
        screens.push(finished.out.replace(&context.address().to_string(), "ADDRESS"));
    }

    let (reader, writer) = std::io::pipe()?;
    drop(reader);
    let unread = list().arg("--json").command()?.stdout(writer).output()?;
    expect_equal((unread.status.code(), unread.stderr), (Some(0), Vec::new()))?;
    let full = list().arg("--json").command()?.stdout(File::options().write(true).open("/dev/full")?).output()?;
    expect_equal(full.status.code(), Some(1))?;
    expect_text(&String::from_utf8(full.stderr)?, "error: writing to the standard output")?;
    Ok(json!(screens))
}

/// There are more groups than one request names, and each has another lag.
pub(super) fn many(context: &mut CaseContext<'_>) -> Result<Value> {
    let count = if context.long { 5000 } else { 101 };
    let topic = context.name("t");
    topics::create(&mut context.raw(), &topic, 1, &[])?;
    insist(&mut context.raw(), 9, produce(&topic, vec![(0, batch(&vec![0; count], b"v"))]))?;
    let mut cluster = connect(context)?;
    let names: Vec<String> = (0..count).map(|lag| context.name(&format!("g{lag:04}"))).collect();
    let mut plan = admin_client::plan_seek(
        &mut cluster,
        &Seek {
            group: names[0].clone(),
            target: SeekTarget::To(SeekPosition::End),
            topics: [(topic, [0].into())].into(),
            create: Some(GroupKind::Classic),
        },
    )?;
    for name in &names {
        plan.group.clone_from(name);
        admin_client::apply_seek(&mut cluster, &plan)?;
        plan.offsets[0].new_offset -= 1;
    }
    let listed = pollux(context, "group list --prefix ~").json()?;
    let lags: Value = listed.as_array().ok_or("a list")?.iter().map(|group| group["lag"].clone()).collect();
    expect_equal(&lags, &(0..count).collect::<Value>())?;
    pollux(context, &format!("group delete {}", names.join(" "))).text()?;
    expect_equal(pollux(context, "group list --prefix ~").json()?, json!([]))?;
    Ok(lags)
}

/// The console shows them through this function of the client.
pub(super) fn open_transactions(context: &mut CaseContext<'_>) -> Result<Value> {
    const TIMEOUT_MS: i32 = 600_000;
    let raw = &mut context.raw();
    let topic = NamedTopic::create(raw, &context.name("t"), 2)?;
    let mut cluster = connect(context)?;
    let mut open = || -> Result<Value> {
        let own = admin_client::open_transactions(&mut cluster)?
            .into_iter()
            .filter(|it| it.transactional_id.starts_with(&context.prefix));
        Ok(own
            .map(|it| json!([it.producer_id, it.state, it.timeout_ms, it.start_time.is_some(), it.partitions]))
            .collect())
    };
    let producer = RawProducer::start(raw, &context.name("producer"), TIMEOUT_MS)?;
    expect_equal(open()?, json!([]))?;
    producer.write(raw, TransactionProtocol::Explicit, (&topic, 1), 0)?;
    let partitions = json!([{ "topic": topic.name(), "partition": 1 }]);
    expect_equal(open()?, json!([[producer.id(), "Ongoing", TIMEOUT_MS, true, partitions]]))?;
    producer.finish(raw, TransactionProtocol::Explicit, true)?;
    expect_equal(open()?, json!([]))?;
    Ok(partitions)
}
