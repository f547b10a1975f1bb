//! Runs the command lines of the scenarios in `tests/conformance/groups` and `tests/conformance/share`.

use crate::Result;
use crate::cases::case::CaseContext;
use crate::tools::{CONFIGS, GROUPS, TOPICS, tool};
use crate::tools_edges::lines;
use serde_json::{Value, json};

const CLASSES: [(&str, &str); 7] = [
    ("kafka-configs", CONFIGS),
    ("kafka-consumer-groups", GROUPS),
    ("kafka-features", "org.apache.kafka.tools.FeatureCommand"),
    ("kafka-groups", "org.apache.kafka.tools.GroupsCommand"),
    ("kafka-share-groups", "org.apache.kafka.tools.consumer.group.ShareGroupCommand"),
    ("kafka-streams-groups", "org.apache.kafka.tools.streams.StreamsGroupCommand"),
    ("kafka-topics", TOPICS),
];

/// Returns the exit code and the printed lines, without stack frames and without the names of other cases.
pub(crate) fn run(context: &CaseContext<'_>, command: &str) -> Result<Value> {
    let words: Vec<&str> = command.split_whitespace().collect();
    let (name, words) = words.split_first().ok_or("the command is empty")?;
    let (_, class) = CLASSES.iter().find(|(known, _)| known == name).ok_or_else(|| format!("{name} is no tool"))?;
    let finished = tool(context, class, words, "")?;
    let mut printed = lines(context, &format!("{}\n{}", finished.out, finished.err));
    printed.retain(|line| !line.starts_with("at ") && !line.starts_with("... "));
    if finished.success && words.contains(&"--list") {
        printed.retain(|line| line.starts_with("GROUP") || line.starts_with(&context.prefix));
    }
    Ok(json!({ "code": finished.code, "printed": printed }))
}
