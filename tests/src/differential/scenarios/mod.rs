//! Scenarios for consumer, streams and share groups, for roles and for tiered storage. They are text files in the folders
//! `groups`, `share`, `roles` and `tier` of `tests/conformance`, whose README.md explains their lines.

mod comparable;
mod lines;
mod metadata;
mod player;
mod share_sessions;
mod variables;

use super::mask;
use super::script::Script;
use crate::cases::case::{Case, CaseContext};
use crate::node::BrokerOptions;
use crate::raw::RawConnection;
use crate::{Result, raw_share};
use player::Player;
pub(crate) use player::TierSetup;
use serde_json::{Map, Value};
use std::net::SocketAddr;
use wire::ApiKey;

/// The cases that belong to no single API, with their files.
const CASES: [(&str, &str); 20] = [
    ("raw/groups/patterns", "consumer/patterns.txt"),
    ("raw/groups/migration", "consumer/migration.txt"),
    ("raw/groups/consumer-offsets", "consumer/offsets.txt"),
    ("raw/groups/streams-offsets", "streams/offsets.txt"),
    ("raw/groups/topologies", "streams/topologies.txt"),
    ("raw/groups/kinds", "kinds.txt"),
    ("tools/groups/consumer", "consumer/tools.txt"),
    ("tools/groups/streams", "streams/tools.txt"),
    ("tools/groups/kinds", "tools.txt"),
    ("commands/group/kinds", "commands.txt"),
    ("raw/share/batches", "share/delivery/batches.txt"),
    ("raw/share/counts", "share/delivery/counts.txt"),
    ("raw/share/locks", "share/delivery/locks.txt"),
    ("raw/share/start", "share/delivery/start.txt"),
    ("raw/share/transactions", "share/delivery/transactions.txt"),
    ("raw/share/removed", "share/delivery/removed.txt"),
    ("raw/share/connections", "share/delivery/connections.txt"),
    ("raw/share/kinds", "share/groups/kinds.txt"),
    ("raw/without-tiering", "tier/without-tiering.txt"),
    ("tools/share", "share/tools.txt"),
];

/// The settings of the node on which `limits.txt` plays.
const LIMITS: [(&str, &str); 12] = [
    ("group.consumer.max.size", "2"),
    ("group.consumer.migration.policy", "disabled"),
    ("group.consumer.min.heartbeat.interval.ms", "10"),
    ("group.consumer.min.session.timeout.ms", "100"),
    ("group.share.max.share.sessions", "2"),
    ("group.share.max.size", "2"),
    ("group.share.min.heartbeat.interval.ms", "10"),
    ("group.share.min.session.timeout.ms", "100"),
    ("group.streams.max.size", "2"),
    ("group.streams.min.heartbeat.interval.ms", "10"),
    ("group.streams.min.session.timeout.ms", "100"),
    ("share.coordinator.state.topic.num.partitions", "8"),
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

/// The scenario begins at node 1. `~` stands for `prefix`.
pub(crate) fn play_on_nodes(
    file: &str,
    nodes: &[SocketAddr],
    prefix: String,
    variables: &Map<String, Value>,
) -> Result<Value> {
    let mut raw = RawConnection::new(nodes[0]);
    let mut script = Script::new(0, &mut raw, "", &[]);
    Player::on_nodes(&script, nodes, prefix, variables).play(&mut script, &lines::read(file)?)?;
    Ok(Value::Object(script.into_answers()))
}

/// What `~` stands for in a tiered scenario.
pub(crate) fn tiered_prefix(file: &str, [a, b]: [usize; 2]) -> String {
    format!("{}-{a}{b}-", file.trim_end_matches(".txt").replace('/', "-"))
}

/// The scenario begins at the node `$a`.
pub(crate) fn play_tiered(file: &str, setup: TierSetup<'_>) -> Result<Value> {
    let mut raw = RawConnection::new(setup.nodes[setup.roles[0] - 1]);
    let mut script = Script::new(0, &mut raw, "", &[]);
    Player::tiered(&script, setup, tiered_prefix(file, setup.roles)).play(&mut script, &lines::read(file)?)?;
    let mut answers = Value::Object(script.into_answers());
    mask::apply(&mut answers);
    Ok(answers)
}

fn limits(context: &mut CaseContext<'_>) -> Result<Value> {
    let settings = LIMITS.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let mut node = context.own_node(&BrokerOptions { settings, ..BrokerOptions::default() })?;
    raw_share::wait_for_coordinators(&mut RawConnection::new(node.address()))?;
    let answers = play(context, node.address(), "limits.txt")?;
    node.stop()?;
    Ok(answers)
}
