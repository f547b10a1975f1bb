//! Reads a configuration file in TOML. Its tables [node], [data], [network], [tier] and [[port]] have Pollux's
//! settings, and [kafka] has Kafka's.

use crate::input::findings::{Findings, Place};
use crate::input::item::Item;
use crate::input::keys::{Key, kafka_names, unknown};
use crate::input::written::Written;
use crate::pollux_settings::{POLLUX_SETTINGS, PORT_SETTINGS};
use base::SortedSet;
use std::borrow::Cow;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

const TABLES: &str = "the tables are [node], [data], [network], [tier], [[port]] and [kafka]";

pub(crate) fn read_toml(file: &str, text: &str, findings: &mut Findings) -> Vec<Item> {
    let text = if DeTable::parse(text).is_ok() { Cow::Borrowed(text) } else { with_missing_quotes(text) };
    let (root, errors) = DeTable::parse_recoverable(&text);
    let line_ends = text.match_indices('\n').map(|(position, _)| position).collect();
    let mut reader = Reader { file, line_ends, refused: SortedSet::new(), items: Vec::new(), findings };
    for error in errors {
        reader.refuse(error.span().map_or(0, |span| span.start), error.message());
    }
    for (name, value) in root.get_ref().iter() {
        match name.get_ref().as_ref() {
            "port" => reader.read_ports(value),
            table => reader.read_table(table, name.span().start, value.get_ref()),
        }
    }
    reader.items
}

/// Adds the quotes that TOML demands and people leave out, for example in lines from a `server.properties`. The lines
/// keep their numbers.
fn with_missing_quotes(text: &str) -> Cow<'_, str> {
    // Within a text of several lines, a line may only look like a setting.
    if text.contains("\"\"\"") || text.contains("'''") {
        return Cow::Borrowed(text);
    }
    let mut is_kafkas = false;
    let mut mended = String::with_capacity(text.len());
    for line in text.lines().map(str::trim) {
        if let Some(header) = line.strip_prefix('[') {
            is_kafkas = header.split(']').next().is_some_and(|name| name.trim() == "kafka");
        }
        match line.split_once('=').filter(|_| !line.starts_with(['#', '['])) {
            Some((key, value)) => {
                // Without quotes, max.connections and max.connections.per.ip would be a value and a table at once.
                let is_bare = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
                let quote = if is_kafkas && key.trim_end().chars().all(is_bare) { "\"" } else { "" };
                mended.push_str(&format!("{quote}{}{quote} = {}", key.trim_end(), quoted_if_bare(value.trim_start())));
            }
            None => mended.push_str(line),
        }
        mended.push('\n');
    }
    Cow::Owned(mended)
}

fn quoted_if_bare(value: &str) -> Cow<'_, str> {
    let word = value.split('#').next().unwrap_or(value);
    let has_comment_or_ends = word.len() == value.len() || word.ends_with(char::is_whitespace);
    let is_bare = word.starts_with(|c: char| c.is_ascii_alphanumeric() || "/.~:".contains(c))
        && !word.contains(['"', '\'', '=', ';'])
        && !word.trim_end().ends_with(',');
    if is_bare && has_comment_or_ends && DeValue::parse(word.trim_end()).is_err() {
        return Cow::Owned(format!("'{}'", word.trim_end()));
    }
    Cow::Borrowed(value)
}

/// A value that is no table. Its name has the keys that lead to it, with dots between them.
struct Leaf<'a> {
    name: String,
    position: usize,
    value: &'a DeValue<'a>,
}

fn leaves<'a>(table: &'a DeTable<'a>, prefix: &str, found: &mut Vec<Leaf<'a>>) {
    for (key, value) in table.iter() {
        let name = format!("{prefix}{}", key.get_ref());
        match value.get_ref() {
            DeValue::Table(inner) if !inner.is_empty() => leaves(inner, &format!("{name}."), found),
            value => found.push(Leaf { name, position: key.span().start, value }),
        }
    }
}

/// Says where a setting belongs that stands in another table, or in none.
fn misplaced(name: &str) -> Option<String> {
    match Key::named(name).or_else(|| Key::of_port("", name))? {
        Key::Own(own) if own.key != name => Some(format!("write {name} as {} in [{}]", own.key, own.table)),
        Key::Own(own) => Some(format!("{name} belongs in [{}]", own.table)),
        Key::Port(_, own) => Some(format!("{} belongs in a [[port]]", own.key)),
        Key::Tier(name) if name.starts_with("tier.") => Some(format!("{} belongs in [tier]", &name["tier.".len()..])),
        Key::Kafka(..) | Key::Tier(_) => Some(format!("{name} belongs in [kafka]")),
    }
}

struct Reader<'a> {
    file: &'a str,
    /// The position of each line feed.
    line_ends: Vec<usize>,
    /// The lines with an error. A further error in such a line mostly follows from the first.
    refused: SortedSet<usize>,
    items: Vec<Item>,
    findings: &'a mut Findings,
}

impl Reader<'_> {
    fn line(&self, position: usize) -> usize {
        self.line_ends.partition_point(|end| *end < position) + 1
    }

    fn refuse(&mut self, position: usize, reason: impl Into<String>) {
        let line = self.line(position);
        if self.refused.insert(line) {
            self.findings.refuse(Place::line(self.file, line).says(reason));
        }
    }

    fn add(&mut self, key: Result<Key, String>, leaf: &Leaf<'_>) {
        let line = self.line(leaf.position);
        let place = Place::line(self.file, line);
        let mut value = Written::from_toml(leaf.value);
        if key.as_ref().is_ok_and(Key::is_secret) {
            value = value.map_err(|_| "write a password in quotes".to_owned());
        }
        match key.and_then(|key| Ok(Item { key, value: value?, place })) {
            Ok(_) if self.refused.contains(&line) => {}
            Ok(item) => self.items.push(item),
            Err(reason) => self.refuse(leaf.position, reason),
        }
    }

    fn read_table(&mut self, table: &str, position: usize, value: &DeValue<'_>) {
        let DeValue::Table(entries) = value else {
            let reason = misplaced(table).unwrap_or_else(|| format!("{table} is outside of a table; {TABLES}"));
            return self.refuse(position, reason);
        };
        let mut found = Vec::new();
        leaves(entries, "", &mut found);
        let own = || POLLUX_SETTINGS.iter().filter(|own| own.table == table);
        for leaf in &found {
            let name = leaf.name.as_str();
            let elsewhere = || misplaced(name).or_else(|| misplaced(&format!("{table}.{name}")));
            if table == "kafka" {
                let key = Key::of_kafka(name);
                self.add(key.ok_or_else(|| elsewhere().unwrap_or_else(|| unknown(name, kafka_names()))), leaf);
            } else if table == "tier" {
                let whole = format!("tier.{name}");
                let reason = || misplaced(name).unwrap_or_else(|| unknown(&whole, kafka_names()));
                self.add(Key::of_kafka(&whole).ok_or_else(reason), leaf);
            } else if own().next().is_some() {
                let key = own().find(|own| own.key == name).map(Key::Own);
                let reason = || elsewhere().unwrap_or_else(|| unknown(name, own().map(|own| own.key)));
                self.add(key.ok_or_else(reason), leaf);
            } else if let Some(reason) = misplaced(&format!("{table}.{name}")) {
                // A dotted key outside of all tables makes a table of its first word.
                self.refuse(leaf.position, reason);
            } else {
                let advice = misplaced(name).unwrap_or_else(|| TABLES.to_owned());
                self.refuse(leaf.position, format!("there is no table [{table}]; {advice}"));
            }
        }
    }

    fn read_ports(&mut self, tables: &Spanned<DeValue<'_>>) {
        let Some(list) = tables.get_ref().as_array() else {
            return self.refuse(tables.span().start, "begin each port with [[port]], in double brackets");
        };
        let mut names = SortedSet::new();
        for whole in list.iter() {
            let table = whole.get_ref().as_table();
            let Some((table, port)) = table.and_then(|table| Some((table, table.get("name")?.get_ref().as_str()?)))
            else {
                self.refuse(whole.span().start, "give each [[port]] a name, such as name = \"data\"");
                continue;
            };
            if !names.insert(port) {
                self.refuse(whole.span().start, format!("another [[port]] has the name {port}; rename one"));
                continue;
            }
            let mut found = Vec::new();
            leaves(table, "", &mut found);
            for leaf in &found {
                let name = leaf.name.as_str();
                let reason =
                    || misplaced(name).unwrap_or_else(|| unknown(name, PORT_SETTINGS.iter().map(|own| own.key)));
                self.add(Key::of_port(port, name).ok_or_else(reason), leaf);
            }
        }
    }
}
