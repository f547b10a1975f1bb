//! Chooses records by a text, as the console does.

use crate::records::json_lines::{DecodedPart, DecodedRecord};
use client::records::Record;
use std::convert::Infallible;

/// The text is in lower case.
#[derive(Clone, Debug)]
pub(super) struct Filter(String);

impl Filter {
    pub fn parse(text: &str) -> Result<Filter, Infallible> {
        Ok(Filter(text.to_lowercase()))
    }

    pub fn keeps(&self, record: &Record, decoded: &DecodedRecord) -> bool {
        let has_text = |bytes: &[u8]| String::from_utf8_lossy(bytes).to_lowercase().contains(&self.0);
        let is_in_part = |bytes: Option<&[u8]>, decoded: &DecodedPart| match decoded {
            Some(Ok(data)) => has_text(data.json.as_bytes()),
            _ => bytes.is_some_and(has_text),
        };
        is_in_part(record.key.as_deref(), &decoded.key)
            || is_in_part(record.value.as_deref(), &decoded.value)
            || record
                .headers
                .iter()
                .any(|header| has_text(&header.key) || header.value.as_deref().is_some_and(has_text))
    }
}
