//! The options that turn a line into a record.

use super::encoding::Encoders;
use super::lines::Lines;
use crate::json_lines::{self, ParsedRecord};
use crate::separator::Separator;
use bytes::Bytes;
use client::records::{Header, NewRecord};
use terminal::{CommandError, CommandResult};

#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum InputKind {
    /// Each line is a value
    Text,
    /// Each line is an object with key, value and headers, as `pollux consume --json` prints it
    Json,
    /// All of the input is one value
    Whole,
}

#[derive(clap::Args, Debug)]
pub(super) struct InputFormat {
    /// What the input holds [default: text]
    #[arg(short, long, value_name = "FORMAT")]
    input: Option<InputKind>,
    /// The key of each record that has none
    #[arg(short, long, conflicts_with = "key_separator", value_parser = parse_key)]
    key: Option<Bytes>,
    /// Each line has a key, then this text, such as : or '\t', and then the value
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = Separator::parse)]
    key_separator: Option<Separator>,
    /// A header for each record. It may be repeated
    #[arg(short = 'H', long, value_name = "NAME=VALUE", value_parser = parse_header)]
    header: Vec<Header>,
    /// Send all records to this partition [default: by the key]
    #[arg(short, long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Ignore the partitions that JSON lines name
    #[arg(long, conflicts_with = "partition")]
    repartition: bool,
    /// Send an empty value as null, which deletes its key from a compacted topic
    #[arg(long)]
    tombstones: bool,
    /// Cut the input at this text, such as '\0', and keep all other bytes [default: line ends]
    #[arg(short = 'D', long, value_name = "TEXT", value_parser = Separator::parse)]
    delimiter: Option<Separator>,
}

impl InputFormat {
    pub fn lines(&self) -> CommandResult<Lines> {
        let conflict = |options| Err(CommandError::Usage(format!("{options} exclude each other; remove one")));
        match (self.input, &self.delimiter) {
            (Some(InputKind::Json), _) if self.key_separator.is_some() => conflict("--input json and --key-separator"),
            (Some(InputKind::Whole), Some(_)) => conflict("--input whole and --delimiter"),
            (Some(InputKind::Whole), None) | (_, Some(_)) => Ok(Lines::exact(self.delimiter.clone())),
            (_, None) => Ok(Lines::text()),
        }
    }

    /// Whether the line seems to come from `pollux consume --json`, and the user has not chosen a format.
    pub fn is_unexpected_json(&self, line: &[u8]) -> bool {
        let has_offset = || str::from_utf8(line).is_ok_and(|text| text.contains(r#","offset":"#));
        self.input.is_none() && line.starts_with(br#"{"topic":"#) && has_offset() && json_lines::parse(line).is_ok()
    }

    pub fn is_json(&self) -> bool {
        self.input == Some(InputKind::Json)
    }

    /// Whether the input is cut at its line ends only because the user has said nothing about its format.
    pub fn assumes_text(&self) -> bool {
        let is_printable = |separator: &Separator| separator.bytes().iter().all(|byte| *byte >= b' ' || *byte == b'\t');
        self.input.is_none() && self.delimiter.is_none() && self.key_separator.as_ref().is_none_or(is_printable)
    }

    /// Whether the partitions come from the input.
    pub fn takes_partitions(&self) -> bool {
        self.is_json() && self.partition.is_none()
    }

    /// Returns `None` for a blank line that cannot be a record in this format.
    pub fn record(&self, line: Bytes, encoders: &Encoders) -> Result<Option<NewRecord>, String> {
        let is_blank = line.trim_ascii().is_empty();
        let mut parsed = match (self.input, &self.key_separator) {
            (Some(InputKind::Json), _) if is_blank => return Ok(None),
            (Some(InputKind::Json), _) => json_lines::parse(&line)?,
            (None | Some(InputKind::Text), None) if is_blank && encoders.encodes_values() && !self.tombstones => {
                return Ok(None);
            }
            (_, None) => ParsedRecord::of_text(None, line),
            (_, Some(separator)) => match separator.find_in(&line) {
                Some(at) => {
                    let value = line.slice(at + separator.bytes().len()..);
                    ParsedRecord::of_text(Some(line.slice(..at)), value)
                }
                None if is_blank => return Ok(None),
                None => {
                    let separator = String::from_utf8_lossy(separator.bytes());
                    return Err(format!("it has no key separator; write KEY{separator}VALUE"));
                }
            },
        };
        let record = &mut parsed.record;
        record.partition = self.partition.or(record.partition.filter(|_| !self.repartition));
        record.key = record.key.take().or_else(|| self.key.clone());
        record.value.take_if(|value| self.tombstones && value.is_empty());
        record.headers.extend_from_slice(&self.header);
        encoders.encode(parsed).map(Some)
    }
}

fn parse_key(text: &str) -> Result<Bytes, std::convert::Infallible> {
    Ok(text.to_owned().into())
}

fn parse_header(text: &str) -> Result<Header, &'static str> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok(Header { key: name.to_owned().into(), value: Some(value.to_owned().into()) })
}
