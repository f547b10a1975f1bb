//! Reads the configuration file and the settings of the command line. Each item remembers its line for error messages.
//! The file is TOML. Its tables [node], [data], [network] and [[port]] have Pollux's settings, and [kafka] has Kafka's
//! settings under their quoted names.

use crate::catalog::{Catalog, Setting, listener_suffix};
use crate::java;
use crate::kind::{ConfigType, Scope};
use crate::pollux_settings::{POLLUX_SETTINGS, PORT_SETTINGS, PolluxSetting};
use std::fmt;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

const TABLES: &str = "the tables are [node], [data], [network], [[port]] and [kafka]";

/// Why a configuration is refused, and which line is wrong.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{place}: {reason}")]
pub struct ConfigError {
    pub place: ConfigPlace,
    pub reason: String,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConfigPlace {
    Line {
        file: String,
        line: usize,
    },
    Override {
        text: String,
    },
    /// There is no single line, because the error concerns several settings or a default.
    Whole,
}

impl fmt::Display for ConfigPlace {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigPlace::Line { file, line } => write!(out, "{file}:{line}"),
            ConfigPlace::Override { text } => write!(out, "--set {text}"),
            ConfigPlace::Whole => out.write_str("configuration"),
        }
    }
}

/// A value as TOML has parsed it.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Written {
    Text(String),
    Integer(i64),
    Float(f64),
    Boolean(bool),
    List(Vec<Written>),
}

/// The setting of an item.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Key {
    Own(&'static PolluxSetting),
    /// A setting of the port with this name.
    Port(String, &'static PolluxSetting),
    /// A setting of Kafka, by the written name, which may have the prefix of a listener.
    Kafka(&'static Setting, String),
}

impl Key {
    pub(crate) fn is_own(&self, key: &str) -> bool {
        matches!(self, Key::Own(own) if own.key == key)
    }

    pub(crate) fn is_kafka(&self, name: &str) -> bool {
        matches!(self, Key::Kafka(_, written) if written == name)
    }

    /// Settings of Pollux that have the same meaning as a setting of Kafka.
    pub(crate) fn is_twin_of(&self, other: &Key) -> bool {
        let group = |key: &Key| {
            if key.is_own("id") || key.is_kafka("node.id") || key.is_kafka("broker.id") {
                1
            } else if key.is_own("listen") || key.is_kafka("listeners") {
                2
            } else {
                0
            }
        };
        self == other || (group(self) != 0 && group(self) == group(other))
    }
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Item {
    pub key: Key,
    pub value: Written,
    pub place: ConfigPlace,
}

impl Item {
    pub(crate) fn refuse<T>(&self, reason: impl Into<String>) -> Result<T, ConfigError> {
        Err(ConfigError { place: self.place.clone(), reason: reason.into() })
    }
}

/// Reads a file. TOML refuses a key that occurs twice.
pub(crate) fn read_file(file: &str, text: &str) -> Result<Vec<Item>, ConfigError> {
    let at = |offset: usize| {
        let line = text.as_bytes().iter().take(offset).filter(|byte| **byte == b'\n').count() + 1;
        ConfigPlace::Line { file: file.to_owned(), line }
    };
    let root = DeTable::parse(text).map_err(|error| ConfigError {
        place: error.span().map_or(ConfigPlace::Whole, |span| at(span.start)),
        reason: error.message().to_owned(),
    })?;
    let mut items = Vec::new();
    for (name, value) in root.get_ref().iter() {
        let place = at(name.span().start);
        let table_name = name.get_ref().as_ref();
        if table_name == "port" {
            items.extend(port_items(value, &at)?);
            continue;
        }
        let DeValue::Table(table) = value.get_ref() else {
            let reason = format!("{table_name} is outside of a table; {TABLES}");
            return Err(ConfigError { place, reason });
        };
        for (key, value) in table.iter() {
            let place = at(key.span().start);
            let fail = |reason: String| ConfigError { place: place.clone(), reason };
            let key = match table_name {
                "kafka" => kafka_key(key.get_ref().as_ref(), value.get_ref()),
                _ => own_key(table_name, key.get_ref().as_ref()),
            };
            let key = key.map_err(&fail)?;
            let value = written(value.get_ref()).map_err(&fail)?;
            items.push(Item { key, value, place });
        }
    }
    Ok(items)
}

/// Reads the `[[port]]` tables. `at` gives the place of an offset in the file.
fn port_items(tables: &Spanned<DeValue<'_>>, at: &impl Fn(usize) -> ConfigPlace) -> Result<Vec<Item>, ConfigError> {
    let refusal = |value: &Spanned<DeValue<'_>>, reason: String| ConfigError { place: at(value.span().start), reason };
    let Some(tables) = tables.get_ref().as_array() else {
        return Err(refusal(tables, "begin each port with [[port]], in double brackets".to_owned()));
    };
    let mut items: Vec<Item> = Vec::new();
    for whole in tables.iter() {
        let named = whole.get_ref().as_table().and_then(|table| Some((table, table.get("name")?.get_ref().as_str()?)));
        let Some((table, name)) = named else {
            return Err(refusal(whole, "give each [[port]] a name, such as name = \"data\"".to_owned()));
        };
        if items.iter().any(|item| matches!(&item.key, Key::Port(earlier, _) if earlier == name)) {
            return Err(refusal(whole, format!("another [[port]] has the name {name}; rename one")));
        }
        for (key, value) in table.iter() {
            let fail = |reason: String| refusal(value, reason);
            let key = port_key(name, key.get_ref()).map_err(fail)?;
            items.push(Item { key, value: written(value.get_ref()).map_err(fail)?, place: at(value.span().start) });
        }
    }
    Ok(items)
}

fn port_key(port: &str, key: &str) -> Result<Key, String> {
    match PORT_SETTINGS.iter().find(|own| own.key == key) {
        Some(own) => Ok(Key::Port(port.to_owned(), own)),
        None => Err(unknown(key, PORT_SETTINGS.iter().map(|own| own.key.to_owned()).collect())),
    }
}

/// Reads `KEY=VALUE` of the command line. The key is a name of Kafka, one of Pollux with or without its table, or
/// `port.NAME.KEY`. The value is TOML, or a text without quotes.
pub(crate) fn read_override(text: &str) -> Result<Item, ConfigError> {
    let place = ConfigPlace::Override { text: text.to_owned() };
    let fail = |reason: String| ConfigError { place: place.clone(), reason };
    let Some((name, value)) = text.split_once('=') else {
        return Err(fail("write KEY=VALUE".to_owned()));
    };
    let (name, value) = (name.trim(), value.trim());
    let own = POLLUX_SETTINGS.iter().find(|own| own.key == name || name == format!("{}.{}", own.table, own.key));
    let key = match (kafka_setting(name), own) {
        (Some(setting), _) => Key::Kafka(setting, name.to_owned()),
        (None, Some(own)) => Key::Own(own),
        (None, None) => match name.strip_prefix("port.").and_then(|rest| rest.split_once('.')) {
            Some((port, key)) if key != "name" => port_key(port, key).map_err(&fail)?,
            _ => return Err(fail(unknown(name, all_names()))),
        },
    };
    Ok(Item { key, value: parse_value(value).map_err(&fail)?, place })
}

/// Reads a value in TOML, or a text without quotes.
pub(crate) fn parse_value(value: &str) -> Result<Written, String> {
    match DeTable::parse(&format!("v = {value}")) {
        Ok(table) => match table.get_ref().iter().next() {
            Some((_, value)) => written(value.get_ref()),
            None => Ok(Written::Text(value.to_owned())),
        },
        Err(error) if value.starts_with(['"', '\'', '[', '{']) => Err(error.message().to_owned()),
        Err(_) => Ok(Written::Text(value.to_owned())),
    }
}

fn kafka_setting(name: &str) -> Option<&'static Setting> {
    let catalog = Catalog::get();
    let below_listener = || {
        listener_suffix(name)?;
        catalog.find(Scope::Broker, catalog.listener_base(name)?)
    };
    catalog.find(Scope::Broker, name).or_else(below_listener)
}

fn kafka_key(name: &str, value: &DeValue<'_>) -> Result<Key, String> {
    if matches!(value, DeValue::Table(_)) {
        return Err(format!("write Kafka's names in quotes, such as \"{name}.…\", not as a table"));
    }
    match kafka_setting(name) {
        Some(setting) => Ok(Key::Kafka(setting, name.to_owned())),
        None => {
            let names = Catalog::get().settings(Scope::Broker).iter().map(|setting| setting.name.to_owned());
            Err(unknown(name, names.collect()))
        }
    }
}

fn own_key(table: &str, key: &str) -> Result<Key, String> {
    let mut of_table = POLLUX_SETTINGS.iter().filter(|own| own.table == table).peekable();
    if of_table.peek().is_none() {
        return Err(format!("there is no table [{table}]; {TABLES}"));
    }
    match of_table.clone().find(|own| own.key == key) {
        Some(own) => Ok(Key::Own(own)),
        None => Err(unknown(key, of_table.map(|own| own.key.to_owned()).collect())),
    }
}

fn all_names() -> Vec<String> {
    let kafka = Catalog::get().settings(Scope::Broker).iter().map(|setting| setting.name.to_owned());
    kafka.chain(POLLUX_SETTINGS.iter().map(|own| own.key.to_owned())).collect()
}

fn unknown(name: &str, known: Vec<String>) -> String {
    let near = known.into_iter().map(|known| (distance(name, &known), known)).min();
    match near.filter(|(distance, _)| *distance <= 3) {
        Some((_, near)) => format!("unknown setting {name}; did you mean {near}?"),
        None => format!("unknown setting {name}"),
    }
}

/// The Levenshtein distance of two texts in bytes. It finds the name that was probably meant.
fn distance(a: &str, b: &str) -> usize {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, one) in a.bytes().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, other) in b.bytes().enumerate() {
            let change = diagonal + usize::from(one != other);
            diagonal = row[j + 1];
            row[j + 1] = change.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}

fn written(value: &DeValue<'_>) -> Result<Written, String> {
    Ok(match value {
        DeValue::String(text) => Written::Text(text.to_string()),
        DeValue::Integer(number) => {
            let parsed = i64::from_str_radix(number.as_str(), number.radix());
            Written::Integer(parsed.map_err(|_| format!("{number} is not a 64-bit integer"))?)
        }
        DeValue::Float(number) => {
            let parsed = number.as_str().parse();
            Written::Float(parsed.map_err(|_| format!("{number} is not a number"))?)
        }
        DeValue::Boolean(value) => Written::Boolean(*value),
        DeValue::Array(values) => {
            Written::List(values.iter().map(|value| written(value.get_ref())).collect::<Result<_, _>>()?)
        }
        DeValue::Datetime(_) | DeValue::Table(_) => {
            return Err("no setting has a date or a table as its value".to_owned());
        }
    })
}

impl Written {
    /// The text in Kafka's own notation. A size with a unit becomes a number of bytes.
    pub(crate) fn kafka_text(&self, setting: &Setting) -> Result<String, String> {
        let counts_bytes = matches!(setting.kind, ConfigType::Int | ConfigType::Long)
            && setting.name.split('.').any(|word| matches!(word, "bytes" | "size"));
        Ok(match self {
            Written::Text(text) if counts_bytes && text.trim_end().ends_with('B') => size(text)?.to_string(),
            Written::Text(text) => text.clone(),
            Written::Integer(number) => number.to_string(),
            Written::Float(number) => java::double_text(*number),
            Written::Boolean(value) => value.to_string(),
            Written::List(values) => {
                let texts = values.iter().map(|value| value.kafka_text(setting)).collect::<Result<Vec<_>, _>>()?;
                texts.join(",")
            }
        })
    }

    pub(crate) fn bytes(&self) -> Result<u64, String> {
        match self {
            Written::Integer(number) => u64::try_from(*number).map_err(|_| "a size cannot be negative".to_owned()),
            Written::Text(text) => size(text),
            _ => Err("write a size as a number of bytes, or as a text such as \"512MiB\"".to_owned()),
        }
    }
}

/// Reads `512MiB`, `64KiB`, or a number of bytes.
pub(crate) fn size(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let digits = text.len() - text.trim_start_matches(|c: char| c.is_ascii_digit()).len();
    let (number, unit) = text.split_at(digits);
    let shift = match unit.trim() {
        "" | "B" => 0,
        "KiB" => 10,
        "MiB" => 20,
        "GiB" => 30,
        "TiB" => 40,
        _ => return Err(format!("{text} is not a size; units are KiB, MiB, GiB and TiB")),
    };
    let number: u64 = number.parse().map_err(|_| format!("{text} is not a size"))?;
    number.checked_mul(1 << shift).ok_or_else(|| format!("{text} is too large"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        assert_eq!(size("512MiB"), Ok(512 << 20));
        assert_eq!(size(" 4096 "), Ok(4096));
        assert_eq!(size("1 GiB"), Ok(1 << 30));
        for bad in ["", "MiB", "1MB", "1.5GiB", "-1", "99999999TiB"] {
            assert!(size(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn errors_name_the_line_and_what_was_meant() {
        let error = |text: &str| read_file("f.toml", text).unwrap_err().to_string();
        assert_eq!(error("[node]\nid = 1\nidd = 2\n"), "f.toml:3: unknown setting idd; did you mean id?");
        assert_eq!(
            error("[kafka]\n\n\"num.partition\" = 2\n"),
            "f.toml:3: unknown setting num.partition; did you mean num.partitions?"
        );
        assert!(error("[nod]\nid = 1\n").starts_with("f.toml:2: there is no table [nod]"));
        assert!(error("id = 1\n").starts_with("f.toml:1: id is outside"));
        assert!(error("[kafka]\nnum.partitions = 3\n").starts_with("f.toml:2: write Kafka's names in quotes"));
        assert!(error("[node]\nid = 1\nid = 2\n").starts_with("f.toml:3: "));
        assert!(error("[node\n").starts_with("f.toml:1: "));
    }

    #[test]
    fn overrides_take_toml_and_bare_words() {
        let value = |text: &str| read_override(text).unwrap().value;
        assert_eq!(value("durability=cache"), Written::Text("cache".to_owned()));
        assert_eq!(value("node.cores=[0, 2]"), Written::List(vec![Written::Integer(0), Written::Integer(2)]));
        assert_eq!(value("listeners=PLAINTEXT://127.0.0.1:1"), Written::Text("PLAINTEXT://127.0.0.1:1".to_owned()));
        assert_eq!(value("size = \"1GiB\""), Written::Text("1GiB".to_owned()));
        assert!(read_override("cores=[0").unwrap_err().to_string().starts_with("--set cores=[0: "));
        assert!(read_override("durabilty=cache").unwrap_err().reason.contains("did you mean durability?"));
        assert!(read_override("cores").is_err());
    }
}
