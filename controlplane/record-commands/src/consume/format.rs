//! The options that turn a record into a line.

use crate::json_lines::{self, DecodedPart, DecodedRecord};
use crate::separator::Separator;
use client::records::Record;
use terminal::{escape_bytes, escape_json, format_time, note};

#[derive(clap::Args, Debug)]
pub(super) struct OutputFormat {
    /// Print the key before each value
    #[arg(long)]
    keys: bool,
    /// Print the key, and this text after it [default: a tab]
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = Separator::parse)]
    key_separator: Option<Separator>,
    /// Print the headers before the key
    #[arg(long)]
    headers: bool,
    /// Begin each line with topic, partition, offset and time
    #[arg(short, long)]
    metadata: bool,
    /// Print this text after each record
    #[arg(short = 'D', long, value_name = "TEXT", default_value = r"\n", value_parser = Separator::parse)]
    delimiter: Separator,
    /// Print nothing after a record, for example to save one value in a file
    #[arg(long, conflicts_with = "delimiter")]
    no_delimiter: bool,
    /// Print each record as one line of JSON, with all its fields
    #[arg(long, conflicts_with = "key_separator")]
    json: bool,
}

impl OutputFormat {
    pub fn write(&self, record: &Record, decoded: &DecodedRecord, is_terminal: bool, out: &mut Vec<u8>) {
        if self.json {
            out.extend_from_slice(json_lines::format(record, decoded).as_bytes());
        } else {
            self.write_text(record, decoded, is_terminal, out);
        }
        if !self.no_delimiter {
            out.extend_from_slice(self.delimiter.bytes());
        }
    }

    fn write_text(&self, record: &Record, decoded: &DecodedRecord, is_terminal: bool, out: &mut Vec<u8>) {
        let field = |out: &mut Vec<u8>, bytes: Option<&[u8]>| match is_terminal {
            true => out.extend_from_slice(escape_bytes(bytes.unwrap_or(b"(null)")).as_bytes()),
            false => out.extend_from_slice(bytes.unwrap_or_default()),
        };
        let part = |out: &mut Vec<u8>, name: &str, bytes: Option<&[u8]>, decoded: &DecodedPart| match decoded {
            None => field(out, bytes),
            Some(Ok(data)) => out.extend_from_slice(escape_json(data.json.clone()).as_bytes()),
            Some(Err(reason)) => {
                let Record { topic, partition, offset, .. } = record;
                note(&format!(
                    "warning: {topic}, partition {partition}, offset {offset}: the {name} shows as bytes: {reason}"
                ));
                // Also in a pipe, because a line end among the bytes would break the lines of JSON around them.
                out.extend_from_slice(escape_bytes(bytes.unwrap_or_default()).as_bytes());
            }
        };
        if self.metadata {
            let time = if record.timestamp < 0 { "-".to_owned() } else { format_time(record.timestamp) };
            field(out, Some(record.topic.as_bytes()));
            out.extend_from_slice(format!("\t{}\t{}\t{time}\t", record.partition, record.offset).as_bytes());
        }
        if self.headers {
            for (index, header) in record.headers.iter().enumerate() {
                out.extend((index > 0).then_some(b','));
                field(out, Some(&header.key));
                out.push(b'=');
                field(out, header.value.as_deref());
            }
            out.push(b'\t');
        }
        if self.keys || self.key_separator.is_some() {
            part(out, "key", record.key.as_deref(), &decoded.key);
            out.extend_from_slice(self.key_separator.as_ref().map_or(b"\t", Separator::bytes));
        }
        part(out, "value", record.value.as_deref(), &decoded.value);
    }
}
