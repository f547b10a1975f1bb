//! The share consumers of Java and librdkafka play the same scenes. They and those of franz-go also finish a backlog.
//! tests/conformance/README.md#applications has the checks.

mod backlog;
pub(crate) mod delivery;
pub(crate) mod letters;
pub(crate) mod place;
mod program;
pub(crate) mod queue;
mod scenes;
pub(crate) mod worker;

use super::instance::JavaProgram;
use super::libraries::{installed, python_program};
use crate::cases::case::CaseContext;
use crate::{Fault, Result, wait};
use harness::scratch_folder;
use program::Program;
use queue::Queue;
use serde_json::{Map, Value, json};
use std::process::Command;
use std::time::Instant;

type Scene = fn(&Program, &mut Queue) -> Result<()>;

const COMMON_SCENES: [(&str, Scene); 6] = [
    ("explicit", scenes::explicit),
    ("implicit", scenes::implicit),
    ("expiry", scenes::expiry),
    ("dead-letters", scenes::dead_letters),
    ("gap", scenes::gap),
    ("cleaner", scenes::cleaner),
];

/// The settings of brokers for all runs with share groups.
pub(crate) const BROKER_SETTINGS: [(&str, &str); 6] = [
    ("group.share.heartbeat.interval.ms", "100"),
    ("group.share.min.heartbeat.interval.ms", "100"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.record.lock.duration.ms", scenes::LONG_LOCK_MS),
    ("group.share.max.record.lock.duration.ms", scenes::LONG_LOCK_MS),
];

pub(super) fn java(context: &mut CaseContext<'_>) -> Result<Value> {
    let classes = scratch_folder("share-classes")?;
    let compiled = JavaProgram::compile("share", classes.path())?;
    let own: [(&str, Scene); 3] = [
        ("by-offset", |program, queue| scenes::by_offset(program, queue, 0)),
        ("renewal", scenes::renewal),
        ("record-limit", scenes::record_limit),
    ];
    play(context, &own, || compiled.command("CommandedConsumer"))
}

pub(super) fn python(context: &mut CaseContext<'_>) -> Result<Value> {
    play(context, &[("by-offset", |program, queue| scenes::by_offset(program, queue, 1))], || {
        python_program("share.py")
    })
}

pub(super) fn go(context: &mut CaseContext<'_>) -> Result<Value> {
    let scratch = scratch_folder("share")?;
    let mut command = installed("franz-go-consumers")?;
    command.args(["share", &context.address().to_string(), &context.prefix]);
    let program = Program::start(command, &scratch.path().join("consumers.log"))?;
    Ok(json!({ "aside": { "backlog": finish_backlog(context, &program)? } }))
}

fn finish_backlog(context: &CaseContext<'_>, program: &Program) -> Result<Value> {
    backlog::run(context, program).map_err(|fault| {
        wait::reworded(&fault, format!("the backlog: {fault}\n--- the consumers\n{}", program.log_tail()))
    })
}

/// Plays all scenes, also after one has failed.
fn play(context: &CaseContext<'_>, own: &[(&str, Scene)], command: impl Fn() -> Result<Command>) -> Result<Value> {
    let scratch = scratch_folder("share")?;
    let start = || Program::start(command()?, &scratch.path().join("consumers.log"));
    let mut program = start()?;
    let mut milliseconds = Map::new();
    let mut faults: Vec<Fault> = Vec::new();
    let mut play_one = |name: &str, scene: &dyn Fn(&Program, &mut Queue) -> Result<()>| -> Result<()> {
        let began = Instant::now();
        let mut queue = Queue::create(&[context.address()], &context.name(name), "compact")?;
        if let Err(fault) = scene(&program, &mut queue) {
            faults.push(wait::reworded(&fault, format!("the scene {name}: {fault}")));
            program = start()?;
        }
        milliseconds.insert(name.to_owned(), json!(began.elapsed().as_millis()));
        Ok(())
    };
    COMMON_SCENES.iter().chain(own).try_for_each(|(name, scene)| play_one(name, scene))?;
    play_one("death", &|survivors, queue| scenes::death(&start()?, survivors, queue))?;
    // A wrong answer outweighs a timeout.
    if let Some(worst) = faults.iter().min_by_key(|fault| wait::is_timeout(fault)) {
        let lines: Vec<String> = faults.iter().map(ToString::to_string).collect();
        return Err(wait::reworded(worst, format!("{}\n--- the consumers\n{}", lines.join("\n"), program.log_tail())));
    }
    let aside = json!({ "milliseconds": milliseconds, "backlog": finish_backlog(context, &program)? });
    Ok(json!({ "scenes": milliseconds.keys().collect::<Vec<_>>(), "aside": aside }))
}
