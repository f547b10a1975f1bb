//! Reads the files of requests in `tests/conformance/security`. tests/conformance/README.md has their syntax.

use crate::Result;
use serde_json::Value;
use wire::ApiKey;

/// The names that `$` stands for. No user but the administrator has a right on the last.
const NAMES: [&str; 3] = ["open", "missing", "hidden"];

/// A request that some users send.
pub(super) struct Step {
    pub users: Vec<String>,
    pub listeners: Vec<String>,
    pub api: ApiKey,
    /// Empty if the line names none.
    pub versions: Vec<i16>,
    pub label: String,
    pub body: Value,
    /// The request is repeated until its response contains this text.
    pub until: String,
}

pub(super) fn read(file: &str) -> Result<Vec<Step>> {
    let text = std::fs::read_to_string(crate::jvm::folder().join("conformance/security").join(file))?;
    let joined = text.replace("\n ", " ");
    let lines = joined.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| parse(line).map_err(|fault| format!("{file}: {fault}: {line}").into())).collect()
}

fn parse(line: &str) -> Result<Step> {
    let (line, until) = line.split_once(" until ").unwrap_or((line, ""));
    let (head, body) = line.split_at(line.find('{').ok_or("no body")?);
    let words: Vec<&str> = head.split_whitespace().collect();
    let [users, listeners, api, label @ ..] = &words[..] else { return Err("too few words".into()) };
    let (api, versions) = api.split_once(':').unwrap_or((api, ""));
    let listeners = if *listeners == "both" { "broker,controller" } else { listeners };
    Ok(Step {
        users: users.split(',').map(str::to_owned).collect(),
        listeners: listeners.split(',').map(str::to_owned).collect(),
        api: *ApiKey::ALL.iter().find(|known| known.name() == api).ok_or("no such API")?,
        versions: versions.split_terminator(',').map(str::parse).collect::<std::result::Result<_, _>>()?,
        label: label.join(" "),
        body: expanded(&serde_json::from_str(body)?, "$"),
        until: until.to_owned(),
    })
}

/// Repeats each element of an array that is `$`, or has it as the value of a field.
fn expanded(value: &Value, name: &str) -> Value {
    let repeats = |one: &Value| one == "$" || one.as_object().is_some_and(|all| all.values().any(|field| field == "$"));
    let copies = |one: &Value| match repeats(one) {
        true => NAMES.iter().map(|name| expanded(one, name)).collect(),
        false => vec![expanded(one, name)],
    };
    match value {
        Value::Array(elements) => elements.iter().flat_map(copies).collect(),
        Value::Object(fields) => fields.iter().map(|(key, field)| (key.clone(), expanded(field, name))).collect(),
        text if text == "$" => name.into(),
        other => other.clone(),
    }
}
