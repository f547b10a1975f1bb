//! Compares a node that has an authorizer: every API with and without each right, and the APIs of security themselves.
//! The requests are in `tests/conformance/security`.

mod clients;
mod steps;
mod users;

use super::encoder::{Chosen, encode};
use super::mask;
use super::script::Script;
use crate::cases::case::{CaseContext, Skip};
use crate::cases::traps::groups::coordinated;
use crate::node::free_ports;
use crate::raw::RawConnection;
use crate::transactional::{LONGEST_TIMEOUT_MS, RawProducer, insist, wait_for_coordinators};
use crate::{Result, raw_share, topics, wait};
use clients::Clients;
use serde_json::{Map, Value, json};
use std::net::SocketAddr;
use std::time::UNIX_EPOCH;
use steps::Step;
use wire::ApiKey;

/// They come before any right. `open.txt` and the cases with real clients have them.
const OF_LOGINS: [ApiKey; 3] = [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];
const HOUR_MS: f64 = 3_600_000.0;

/// The script of an API of security for a node that has neither logins nor an authorizer.
pub(super) fn without_security(s: &mut Script<'_>, api: ApiKey) -> Result<()> {
    for step in steps::read("open.txt")?.iter().filter(|step| step.api == api) {
        s.send_body(&step.label, api, &encode(api, s.version, &step.body, &Chosen::default())?)?;
    }
    Ok(())
}

pub(crate) fn run(context: &mut CaseContext<'_>) -> Result<Value> {
    if context.broker.has_port() {
        return Err(Skip("a network port does not lead to the controller listener".to_owned()).into());
    }
    let ports = free_ports(2)?;
    let mut node = context.own_node(&clients::options(ports[0], ports[1]))?;
    let at = |port| SocketAddr::new(node.address().ip(), port);
    let mut clients = Clients::new(at(ports[0]), at(ports[1]), prepare(node.address())?);
    clients.ask(users::ADMIN, "broker", ApiKey::CreateAcls, 3, &users::acls())?;
    let rights = steps::read("rights.txt")?;
    for listener in ["broker", "controller"].into_iter().filter(|_| node.name() == "pollux") {
        let uncovered = uncovered(&rights, listener, clients.served(listener)?.into_iter());
        if !uncovered.is_empty() {
            return Err(format!("rights.txt has no line for {uncovered:?} on the {listener} listener").into());
        }
    }
    let mut answers = Map::new();
    for file in ["setup.txt", "rights.txt", "groups.txt", "share.txt", "changes.txt"] {
        steps::read(file)?.iter().try_for_each(|step| play(step, &mut clients, context.long, &mut answers))?;
    }
    node.stop()?;
    Ok(Value::Object(answers))
}

/// The served APIs that not every user sends to this listener, or only in certain versions.
fn uncovered(rights: &[Step], listener: &str, served: impl Iterator<Item = ApiKey>) -> Vec<ApiKey> {
    let is_full = |step: &&Step| step.users == ["*"] && step.versions.is_empty();
    let there = || rights.iter().filter(is_full).filter(|step| step.listeners.iter().any(|name| name == listener));
    served.filter(|api| !OF_LOGINS.contains(api) && there().all(|step| step.api != *api)).collect()
}

/// Creates the topics, and the transactions that have their partitions.
fn prepare(address: SocketAddr) -> Result<Chosen> {
    let raw = &mut RawConnection::new(address);
    let mut chosen = Chosen::default();
    for name in ["open", "hidden", "doomed"] {
        chosen.topic_ids.insert(name.to_owned(), topics::create(raw, name, 2, &[])?);
    }
    wait_for_coordinators(raw)?;
    raw_share::wait_for_coordinators(raw)?;
    // Consecutive characters have consecutive hashes, so these groups cover every partition.
    ('a'..='h').try_for_each(|group| coordinated(raw, &group.to_string()))?;
    for name in ["open", "hidden"] {
        let producer = RawProducer::start(raw, name, LONGEST_TIMEOUT_MS)?;
        insist(raw, 3, producer.add_partitions(3, &[("open", &[0]), ("hidden", &[0])]))?;
    }
    Ok(chosen)
}

fn play(step: &Step, clients: &mut Clients, is_long: bool, answers: &mut Map<String, Value>) -> Result<()> {
    let Step { api, label, .. } = step;
    let is_for_all = step.users == ["*"];
    let users = if is_for_all { users::every_user() } else { step.users.clone() };
    let stable = api.stable_versions();
    let sends = |user: &str, version: i16| match user.split_once('-') {
        _ if !step.versions.is_empty() => step.versions.contains(&version),
        _ if !is_for_all => version == stable.max,
        _ if is_long => true,
        Some(("only", _)) => version == stable.min,
        Some(_) => version == stable.max,
        None => version == stable.min || version == stable.max,
    };
    for listener in &step.listeners {
        for version in stable.iter().filter(|version| users.iter().any(|user| sends(user, *version))) {
            let mut by_user = Map::new();
            for user in users.iter().filter(|user| sends(user, version)) {
                let mut told = wait::until(&format!("{api} {label}"), clients::PATIENCE, || {
                    let told = clients.ask(user, listener, *api, version, &step.body)?;
                    Ok(told.to_string().contains(&step.until).then_some(told))
                })?;
                make_comparable(&mut told, *api, label.ends_with("word for word"));
                mask::apply(&mut told);
                by_user.insert(user.clone(), told);
            }
            let name = format!("{listener} {api} v{version} {label}").trim_end().to_owned();
            assert!(answers.insert(name, Value::Object(by_user)).is_none(), "two lines have {api} {label}");
        }
    }
    if is_for_all || api.name().starts_with("Describe") { Ok(()) } else { clients.settle() }
}

/// Rounds times to hours, and takes out what differs between two runs of one broker.
fn make_comparable(value: &mut Value, api: ApiKey, keeps_messages: bool) {
    if let Some(elements) = value.as_array_mut() {
        elements.iter_mut().for_each(|element| make_comparable(element, api, keeps_messages));
    }
    let Some(fields) = value.as_object_mut() else { return };
    if keeps_messages && let Some(message) = fields.remove("ErrorMessage") {
        fields.insert("Message".to_owned(), message);
    }
    let hours = |millis: f64| json!(format!("{} h", (millis / HOUR_MS).round() as i64));
    for (name, field) in fields {
        match (name.as_str(), field.as_f64().filter(|number| *number > 0.0)) {
            ("ThrottleTimeMs", Some(time)) => *field = hours(time),
            (name, Some(time)) if name.contains("Timestamp") && api.name().ends_with("Token") => {
                *field = hours(time - UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as f64);
            }
            ("HighWatermark" | "LogEndOffset" | "LeaderEpoch" | "Host", _) if api == ApiKey::DescribeQuorum => {
                *field = Value::Null;
            }
            ("LeaderEpoch" | "Host", _) if api == ApiKey::UpdateRaftVoter => *field = Value::Null,
            ("Leader", _) if api == ApiKey::JoinGroup => *field = json!(*field != ""),
            _ => make_comparable(field, api, keeps_messages),
        }
        if let Some(listed) = field.as_array_mut().filter(|_| api == ApiKey::ListTransactions) {
            listed.sort_by_key(|one| one["TransactionalId"].to_string());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_served_api_is_sent_with_and_without_each_right() {
        let mut rights = steps::read("rights.txt").unwrap();
        assert_eq!(uncovered(&rights, "broker", session::route::served()), []);
        rights.retain(|step| step.api != ApiKey::Fetch);
        assert_eq!(uncovered(&rights, "broker", session::route::served()), [ApiKey::Fetch]);
    }
}
