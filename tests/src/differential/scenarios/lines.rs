//! Reads the lines of a scenario.

use crate::Result;
use base::SortedMap;
use serde_json::{Map, Value};
use wire::ApiKey;

pub(super) enum Line {
    Let(Map<String, Value>),
    Group { name: String, settings: Map<String, Value> },
    Topic { name: String, partitions: i32 },
    Tool { label: String, command: String },
    Disconnect { member: String },
    Await { label: String, member: String },
    Node { id: String },
    Store { label: String, verb: String, topic: String, numbers: Vec<i64> },
    Request(Request),
    Command(Command),
}

/// A command of our executable.
pub(super) struct Command {
    pub label: String,
    pub arguments: String,
    pub exit_code: i32,
    /// Parts of what it prints. A semicolon stands for the end of a line.
    pub parts: Vec<String>,
}

impl Command {
    fn parse(line: &str, place: &str) -> Result<Command> {
        let (arguments, expected) = line.split_once(" => ").ok_or("the exit code is missing")?;
        let mut expected = expected.split(" | ").map(str::trim);
        Ok(Command {
            label: format!("{place} {arguments}"),
            arguments: arguments.to_owned(),
            exit_code: expected.next().unwrap_or_default().parse()?,
            parts: expected.map(str::to_owned).collect(),
        })
    }
}

pub(super) struct Request {
    pub member: String,
    pub api: ApiKey,
    /// Empty if the line names none.
    pub versions: Vec<i16>,
    pub label: String,
    pub is_compared: bool,
    /// A later line awaits the response.
    pub is_in_background: bool,
    /// The fields of the request, and the variables that only this line sets.
    pub body: Map<String, Value>,
    /// The request is repeated until its response contains this text.
    pub until: String,
    /// Texts that the last response must contain.
    pub expected: Vec<String>,
}

pub(super) fn read(file: &str) -> Result<Vec<Line>> {
    let mut reader = Reader::default();
    reader.include("requests.txt")?;
    reader.include(file)?;
    Ok(reader.lines)
}

#[derive(Default)]
struct Reader {
    /// The requests that `define` has named.
    defined: SortedMap<String, (ApiKey, Map<String, Value>)>,
    lines: Vec<Line>,
}

impl Reader {
    fn include(&mut self, file: &str) -> Result<()> {
        let has_own_folder = ["roles/", "share/", "tier/"].iter().any(|folder| file.starts_with(folder));
        let folder = if has_own_folder { "conformance" } else { "conformance/groups" };
        let text = std::fs::read_to_string(crate::jvm::folder().join(folder).join(file))?;
        let mut lines = text.lines().zip(1..).peekable();
        while let Some((first, number)) = lines.next() {
            let mut line = first.to_owned();
            while let Some((more, _)) = lines.next_if(|(next, _)| next.starts_with(' ')) {
                line.push_str(more);
            }
            if !line.is_empty() && !line.starts_with('#') {
                let place = format!("{file}:{number:03}");
                self.parse(&line, &place).map_err(|fault| format!("{place}: {fault}"))?;
            }
        }
        Ok(())
    }

    fn parse(&mut self, line: &str, place: &str) -> Result<()> {
        if let Some(command) = line.strip_prefix("pollux ") {
            self.lines.push(Line::Command(Command::parse(command, place)?));
            return Ok(());
        }
        let (line, expected) = line.split_once(" => ").unwrap_or((line, ""));
        let (line, until) = line.split_once(" until ").unwrap_or((line, ""));
        let (head, body) = line.split_at(line.find('{').unwrap_or(line.len()));
        let body = if body.is_empty() { Map::new() } else { serde_json::from_str(body)? };
        let label = format!("{place} {}", head.trim_end());
        let parsed = match head.split_whitespace().collect::<Vec<_>>()[..] {
            ["include", file] => return self.include(file),
            ["define", name, base] => {
                self.defined.insert(name.to_owned(), self.extended(base, body)?);
                return Ok(());
            }
            ["let"] => Line::Let(body),
            ["group", name] => Line::Group { name: name.to_owned(), settings: body },
            ["topic", name, partitions] => Line::Topic { name: name.to_owned(), partitions: partitions.parse()? },
            ["node", id] => Line::Node { id: id.to_owned() },
            ["store", verb, topic, ref numbers @ ..] => {
                let numbers = numbers.iter().map(|number| number.parse()).collect::<std::result::Result<_, _>>()?;
                Line::Store { label, verb: verb.to_owned(), topic: topic.to_owned(), numbers }
            }
            ["disconnect", member] => Line::Disconnect { member: member.to_owned() },
            ["await", member, ..] => Line::Await { label, member: member.to_owned() },
            [tool, ..] if tool.starts_with("kafka-") => Line::Tool { label, command: line.to_owned() },
            [member, request, ..] => {
                let (name, versions) = request.split_once(':').unwrap_or((request, ""));
                let (api, body) = self.extended(name, body)?;
                let versions = match versions {
                    "*" => api.stable_versions().iter().collect(),
                    _ => versions.split_terminator(',').map(str::parse).collect::<std::result::Result<_, _>>()?,
                };
                let is_compared = !label.ends_with("not compared");
                let is_in_background = label.ends_with("in the background");
                let until = until.trim_end().to_owned();
                Line::Request(Request {
                    member: member.to_owned(),
                    api,
                    versions,
                    label,
                    is_compared,
                    is_in_background,
                    body,
                    until,
                    expected: expected.split_terminator(" | ").map(|text| text.trim().to_owned()).collect(),
                })
            }
            _ => return Err("too few words".into()),
        };
        self.lines.push(parsed);
        Ok(())
    }

    /// A defined request, or the empty request of an API, with these fields.
    fn extended(&self, name: &str, fields: Map<String, Value>) -> Result<(ApiKey, Map<String, Value>)> {
        let empty = ApiKey::ALL.iter().find(|api| api.name() == name).map(|api| (*api, Map::new()));
        let (api, mut body) = self.defined.get(name).cloned().or(empty).ok_or("no such request")?;
        body.extend(fields);
        Ok((api, body))
    }
}
