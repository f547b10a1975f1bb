//! Scenarios for consumer groups and streams groups. They are text files in `tests/conformance/groups`, and the README
//! there explains their lines.

mod comparable;
mod lines;
mod metadata;
mod player;
mod variables;

use super::script::Script;
use crate::Result;
use crate::cases::case::{Case, CaseContext};
use crate::node::BrokerOptions;
use crate::raw::RawConnection;
use player::Player;
use serde_json::Value;
use std::net::SocketAddr;
use wire::ApiKey;

/// The cases that belong to no single API, with their files.
const CASES: [(&str, &str); 9] = [
    ("raw/groups/patterns", "consumer/patterns.txt"),
    ("raw/groups/migration", "consumer/migration.txt"),
    ("raw/groups/consumer-offsets", "consumer/offsets.txt"),
    ("raw/groups/streams-offsets", "streams/offsets.txt"),
    ("raw/groups/topologies", "streams/topologies.txt"),
    ("raw/groups/kinds", "kinds.txt"),
    ("tools/groups/consumer", "consumer/tools.txt"),
    ("tools/groups/streams", "streams/tools.txt"),
    ("tools/groups/kinds", "tools.txt"),
];

/// The settings of the node on which `limits.txt` plays.
const LIMITS: [(&str, &str); 7] = [
    ("group.consumer.max.size", "2"),
    ("group.consumer.migration.policy", "disabled"),
    ("group.consumer.min.heartbeat.interval.ms", "10"),
    ("group.consumer.min.session.timeout.ms", "100"),
    ("group.streams.max.size", "2"),
    ("group.streams.min.heartbeat.interval.ms", "10"),
    ("group.streams.min.session.timeout.ms", "100"),
];

pub(crate) fn cases() -> impl Iterator<Item = Case> {
    let shared = CASES.map(|(name, file)| Case::new(name, move |context| play(context, context.address(), file)));
    [Case::new("raw/groups/limits", limits)].into_iter().chain(shared)
}

/// The script of an API. Requests of that API have the version of the script.
pub(super) fn script(s: &mut Script<'_>, api: ApiKey, file: &str) -> Result<()> {
    Player::new(s, Some(api), None).play(s, &lines::read(file)?)
}

fn play(context: &CaseContext<'_>, address: SocketAddr, file: &str) -> Result<Value> {
    let mut raw = RawConnection::new(address);
    let mut script = Script::new(0, &mut raw, &context.prefix, &[]);
    Player::new(&script, None, Some(context)).play(&mut script, &lines::read(file)?)?;
    Ok(Value::Object(script.into_answers()))
}

fn limits(context: &mut CaseContext<'_>) -> Result<Value> {
    let settings = LIMITS.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let mut node = context.own_node(&BrokerOptions { settings, ..BrokerOptions::default() })?;
    let answers = play(context, node.address(), "limits.txt")?;
    node.stop()?;
    Ok(answers)
}
