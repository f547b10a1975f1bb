//! Plays the lines of a scenario against one broker, and notes the responses.

use super::comparable::make_comparable;
use super::lines::{Command, Line, Request};
use super::metadata::{Metadata, PATIENCE};
use super::share_sessions::{SESSION_APIS, ShareSessions};
use super::variables::Variables;
use crate::cases::case::CaseContext;
use crate::cases::traps::groups::coordinated;
use crate::commands::invocation::{expect_text, pollux};
use crate::differential::script::Script;
use crate::differential::tier::store::StoredTopic;
use crate::node::tier_directory::TierDirectory;
use crate::raw::RawConnection;
use crate::{Result, tools_groups, wait};
use serde_json::{Map, Value};
use std::net::SocketAddr;
use std::time::Duration;
use wire::ApiKey;

/// A coordinator learns the effect of these APIs after their response.
const CHANGING_METADATA: [ApiKey; 5] = [
    ApiKey::AlterConfigs,
    ApiKey::CreatePartitions,
    ApiKey::DeleteTopics,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::UpdateFeatures,
];

/// Many tiered scenarios wait at the same time, so each pauses between its requests.
const TIERED_PAUSE: Duration = Duration::from_millis(50);

/// Where a scenario of tiered storage plays.
#[derive(Clone, Copy)]
pub(crate) struct TierSetup<'a> {
    pub directory: &'a TierDirectory,
    /// In the order of their ids, from 1 on.
    pub nodes: &'a [SocketAddr],
    /// The addresses of the nodes that run Apache Kafka.
    pub kafka_nodes: &'a [SocketAddr],
    /// The ids of the nodes `$a` and `$b`.
    pub roles: [usize; 2],
}

pub(super) struct Player<'a, 'b> {
    /// The API that is sent in the version of the script.
    tested: Option<ApiKey>,
    /// Tools need it.
    context: Option<&'a CaseContext<'b>>,
    tier: Option<TierSetup<'a>>,
    /// In the order of their ids, from 1 on. Empty if the scenario stays at one node.
    nodes: &'a [SocketAddr],
    metadata: Metadata,
    variables: Variables,
    sessions: ShareSessions,
    /// Responses that lack an expected text. The scenario goes on, and fails at its end.
    misses: Vec<String>,
}

impl<'a, 'b> Player<'a, 'b> {
    pub fn new(s: &Script<'_>, tested: Option<ApiKey>, context: Option<&'a CaseContext<'b>>) -> Player<'a, 'b> {
        Player {
            tested,
            context,
            tier: None,
            nodes: &[],
            misses: Vec::new(),
            metadata: Metadata::new(s.name("s") + "-"),
            variables: Variables::default(),
            sessions: ShareSessions::new(s.raw.address()),
        }
    }

    pub fn tiered(s: &Script<'_>, tier: TierSetup<'a>, prefix: String) -> Player<'a, 'b> {
        let roles = ["$a", "$b"].map(str::to_owned).into_iter().zip(tier.roles.map(Value::from)).collect();
        Player { tier: Some(tier), ..Player::on_nodes(s, tier.nodes, prefix, &roles) }
    }

    pub fn on_nodes(
        s: &Script<'_>,
        nodes: &'a [SocketAddr],
        prefix: String,
        variables: &Map<String, Value>,
    ) -> Player<'a, 'b> {
        let mut player = Player { nodes, metadata: Metadata::new(prefix), ..Player::new(s, None, None) };
        player.variables.set(variables);
        player
    }

    pub fn play(mut self, s: &mut Script<'_>, lines: &[Line]) -> Result<()> {
        let played = self.play_lines(s, lines);
        if self.misses.is_empty() {
            return played;
        }
        self.misses.extend(played.err().map(|fault| fault.to_string()));
        Err(self.misses.join("\n").into())
    }

    fn play_lines(&mut self, s: &mut Script<'_>, lines: &[Line]) -> Result<()> {
        let groups = lines.iter().filter_map(|line| match line {
            Line::Group { name, settings } => Some((name, settings)),
            _ => None,
        });
        self.metadata.configure(s.raw, groups)?;
        for line in lines {
            match line {
                Line::Let(values) => self.variables.set(values),
                Line::Group { name, .. } => {
                    coordinated(s.raw, &self.metadata.with_prefix(name))?;
                    self.variables.enter_group(name);
                    self.sessions = ShareSessions::new(s.raw.address());
                }
                Line::Topic { name, partitions } => self.metadata.create_topic(s.raw, name, *partitions)?,
                Line::Tool { label, command } => self.run_tool(s, label, command)?,
                Line::Command(command) => self.run_command(s, command)?,
                Line::Node { id } => self.switch_node(s, id)?,
                Line::Store { label, verb, topic, numbers } => {
                    let applied = self.stored(topic).and_then(|topic| topic.apply(s.raw, verb, numbers));
                    applied.map_err(|fault| wait::reworded(&fault, format!("{label}: {fault}")))?;
                }
                Line::Disconnect { member } => self.sessions.disconnect(member),
                Line::Await { label, member } => {
                    let told = self.sessions.receive(member);
                    let told = told.map_err(|fault| wait::reworded(&fault, format!("{label}: {fault}")))?;
                    s.note(label, self.comparable(&told)?);
                }
                Line::Request(request) => {
                    let sent = self.send(s, request);
                    sent.map_err(|fault| wait::reworded(&fault, format!("{}: {fault}", request.label)))?;
                }
            }
        }
        Ok(())
    }

    fn switch_node(&mut self, s: &mut Script<'_>, id: &str) -> Result<()> {
        let id = match (id, self.tier) {
            ("$a", Some(tier)) => tier.roles[0],
            ("$b", Some(tier)) => tier.roles[1],
            (number, _) => number.parse()?,
        };
        *s.raw = RawConnection::new(*self.nodes.get(id.wrapping_sub(1)).ok_or("there is no such node")?);
        self.sessions = ShareSessions::new(s.raw.address());
        // This node may not know the last changes yet. A tiered scenario says itself what it waits for.
        if self.tier.is_none() {
            self.metadata.note_change();
        }
        Ok(())
    }

    fn stored(&self, topic: &str) -> Result<StoredTopic<'a>> {
        let directory = self.tier.ok_or("only a tiered scenario has a store")?.directory;
        Ok(StoredTopic { directory, name: self.metadata.with_prefix(topic), id: self.metadata.topic_id(topic)? })
    }

    fn run_tool(&mut self, s: &mut Script<'_>, label: &str, command: &str) -> Result<()> {
        self.metadata.settle(s.raw)?;
        let context = self.context.ok_or("the script of an API cannot run tools")?;
        let printed = tools_groups::run(context, &self.metadata.with_prefix(command))?;
        s.note(label, self.comparable(&printed)?);
        if command.contains("--alter") || command.contains("-internal-topic") {
            self.metadata.note_change();
        }
        Ok(())
    }

    fn run_command(&mut self, s: &mut Script<'_>, command: &Command) -> Result<()> {
        self.metadata.settle(s.raw)?;
        let context = self.context.ok_or("the script of an API cannot run commands")?;
        let finished = pollux(context, &self.metadata.with_prefix(&command.arguments)).run()?;
        let printed = self.metadata.with_plain_names(self.variables.with_member_names(finished.out + &finished.err));
        let printed = printed.replace('\n', "; ").split_whitespace().collect::<Vec<_>>().join(" ");
        if finished.code != Some(command.exit_code) {
            return Err(format!("{} has ended with {:?}: {printed}", command.label, finished.code).into());
        }
        for part in &command.parts {
            expect_text(&printed, part).map_err(|fault| format!("{}: {fault}", command.label))?;
        }
        s.note(&command.label, printed.into());
        Ok(())
    }

    fn send(&mut self, s: &mut Script<'_>, request: &Request) -> Result<()> {
        self.metadata.settle(s.raw)?;
        let usual = [if self.tested == Some(request.api) { s.version } else { request.api.stable_versions().max }];
        for version in if request.versions.is_empty() { &usual[..] } else { &request.versions } {
            let mut told = Value::Null;
            let waited = wait::until(&request.until, PATIENCE, || {
                if self.tier.is_some() && !told.is_null() {
                    std::thread::sleep(TIERED_PAUSE);
                }
                told = self.exchange(s, request, *version)?;
                let text = told.to_string();
                let is_kafka = self.tier.is_some_and(|tier| tier.kafka_nodes.contains(&s.raw.address()));
                let is_void = is_kafka && is_unexpected_search_timeout(request, &text);
                Ok((text.contains(&request.until) && !is_void).then_some(()))
            });
            waited.map_err(|fault| wait::reworded(&fault, format!("{fault}: {told}")))?;
            if let Some(missing) = request.expected.iter().find(|text| !told.to_string().contains(*text)) {
                self.misses.push(format!("{}: {missing} is missing in {told}", request.label));
            }
            if request.is_compared && !request.is_in_background {
                s.note(&format!("{} v{version}", request.label), told);
            }
        }
        // Metadata shows the topics that a streams group has created.
        if CHANGING_METADATA.contains(&request.api) || request.api == ApiKey::Metadata {
            self.metadata.note_change();
        }
        Ok(())
    }

    fn exchange(&mut self, s: &mut Script<'_>, request: &Request, version: i16) -> Result<Value> {
        let fields = self.variables.fill(&request.member, &request.body)?;
        let body = self.metadata.encode(request.api, version, &fields)?;
        if self.tested == Some(request.api) && version == s.version {
            s.offer_sample(request.api, &body);
        }
        if request.is_in_background {
            self.sessions.send(&request.member, request.api, version, &body)?;
            self.variables.advance_session(&request.member, &fields);
            return Ok(Value::Null);
        }
        let has_session = SESSION_APIS.contains(&request.api);
        let raw = if has_session { self.sessions.connection_of(&request.member) } else { &mut *s.raw };
        let mut told = raw.exchange(request.api, version, &body)?;
        if told["answer"]["ErrorCode"] == 0 {
            self.variables.advance_session(&request.member, &fields);
        }
        self.variables.learn(&request.member, &told["answer"]);
        if request.api == ApiKey::CreateTopics {
            self.metadata.learn_ids(&told["answer"]);
        }
        if request.api == ApiKey::ListGroups
            && let Some(groups) = told.pointer_mut("/answer/Groups").and_then(Value::as_array_mut)
        {
            groups.retain(|group| group["GroupId"].as_str().is_some_and(|name| s.has_named(name)));
        }
        self.comparable(&told)
    }

    fn comparable(&self, told: &Value) -> Result<Value> {
        let text = self.metadata.with_plain_names(self.variables.with_member_names(told.to_string()));
        let mut value = serde_json::from_str(&text)?;
        make_comparable(&mut value, self.variables.only_counts());
        Ok(value)
    }
}

/// Now and then, Kafka answers a remote search with REQUEST_TIMED_OUT at once (tests/conformance/README.md).
fn is_unexpected_search_timeout(request: &Request, response: &str) -> bool {
    const TIMED_OUT: &str = r#""ErrorCode":7,"#;
    let is_expected = request.expected.iter().chain([&request.until]).any(|text| text.contains(TIMED_OUT));
    request.api == ApiKey::ListOffsets && response.contains(TIMED_OUT) && !is_expected
}
