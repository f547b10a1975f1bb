//! The log as one JSON object in each line. `docs/monitoring.md` lists the keys.

use crate::security::audit_log::timestamp;
use serde_json::{Map, Value};
use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt;
use std::io::Write;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

#[derive(serde::Serialize)]
struct JsonLine<'a> {
    time: String,
    level: &'a str,
    process: &'a str,
    target: &'a str,
    message: String,
    /// An event may name its fields like the keys above, so they have their own object.
    fields: Map<String, Value>,
}

impl<'a> JsonLine<'a> {
    fn new(level: Level, process: &'a str, target: &'a str, message: &str) -> JsonLine<'a> {
        let message = message.to_owned();
        JsonLine { time: timestamp(), level: level.as_str(), process, target, message, fields: Map::new() }
    }

    fn add(&mut self, name: &str, value: Value) {
        match value {
            // The text of an event is its first field. A later one may have the same name.
            Value::String(text) if name == "message" && self.message.is_empty() => self.message = text,
            value => _ = self.fields.insert(name.to_owned(), value),
        }
    }

    fn text(&self) -> String {
        terminal::escape_json(serde_json::to_string(self).expect("all keys are strings")) + "\n"
    }
}

impl Visit for JsonLine<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field.name(), format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field.name(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field.name(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field.name(), value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field.name(), value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field.name(), value.into());
    }
}

/// The JSON format of `tracing_subscriber` cannot name the process, and repeats the key `message`.
pub(super) struct JsonFormat {
    pub process: &'static str,
}

impl<S: Subscriber + for<'a> LookupSpan<'a>, N: for<'a> FormatFields<'a> + 'static> FormatEvent<S, N> for JsonFormat {
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut line = JsonLine::new(*event.metadata().level(), self.process, event.metadata().target(), "");
        event.record(&mut line);
        writer.write_str(&line.text())
    }
}

/// A panic passes neither the filter nor the queue of the log, because the process may abort right after it.
pub(super) fn log_panics(process: &'static str) {
    std::panic::set_hook(Box::new(move |panic| {
        let mut line = JsonLine::new(Level::ERROR, process, "panic", panic.payload_as_str().unwrap_or("a panic"));
        line.add("thread", std::thread::current().name().into());
        line.add("location", panic.location().map(ToString::to_string).into());
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            line.add("backtrace", backtrace.to_string().into());
        }
        // There is no other place to report a failure.
        let _ = std::io::stderr().write_all(line.text().as_bytes());
    }));
}

/// A line from the standard error of a child process. Plain text, such as that of DPDK, becomes a message.
pub(super) fn line_of_child(line: &str, process: &str, node: Option<u16>) -> String {
    let object: Map<String, Value> = serde_json::from_str(line).unwrap_or_default();
    let text = match object.contains_key("time") {
        true => format!("{line}\n"),
        false => JsonLine::new(Level::WARN, process, "stderr", line).text(),
    };
    // The lines of the audit log name their node already.
    match node.filter(|_| !object.contains_key("node")) {
        Some(node) => text.replacen('{', &format!("{{\"node\":{node},"), 1),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_name_stays_a_value_in_one_line() {
        let name = "a\"}\n\u{2028}\u{9b}\x1b";
        let file = tempfile::NamedTempFile::new().unwrap();
        let format = tracing_subscriber::fmt().event_format(JsonFormat { process: "dataplane" });
        tracing::subscriber::with_default(format.with_writer(file.reopen().unwrap()).finish(), || {
            tracing::warn!(level = -1, message = name, full = true, "refused {name}");
        });
        let text = std::fs::read_to_string(file).unwrap();
        assert!(text.trim_end().bytes().all(|byte| (b' '..=b'~').contains(&byte)), "{text:?}");
        let line: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(line["message"], format!("refused {name}"));
        assert_eq!(line["level"], "WARN");
        assert_eq!(line["fields"], json!({ "level": -1, "message": name, "full": true }));
    }

    /// The hook belongs to the whole process, so the test runs itself in another one.
    #[test]
    fn a_panic_is_one_object_with_its_backtrace() {
        const IN_CHILD: &str = "POLLUX_TEST_PANICS";
        if std::env::var_os(IN_CHILD).is_some() {
            log_panics("dataplane");
            panic!("two\nlines");
        }
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        child.arg("a_panic_is_one_object").env(IN_CHILD, "1").env("RUST_LIB_BACKTRACE", "1");
        let line: Value = serde_json::from_slice(&child.output().unwrap().stderr).unwrap();
        assert_eq!(line["message"], "two\nlines");
        assert!(line["fields"]["location"].as_str().unwrap().starts_with(file!()));
        assert!(line["fields"]["backtrace"].is_string());
    }

    #[test]
    fn any_line_of_a_child_becomes_an_object_with_one_node() {
        for text in ["EAL: no \"hugepages\"", "{}", "{\"time\":\"cut", "7"] {
            let line: Value = serde_json::from_str(&line_of_child(text, "dataplane", Some(2))).unwrap();
            assert_eq!((&line["message"], &line["node"]), (&json!(text), &json!(2)));
        }
        let audit = r#"{"time":"t","node":2}"#;
        assert_eq!(line_of_child(audit, "supervisor", Some(2)).trim_end(), audit);
    }
}
