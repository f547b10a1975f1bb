//! Chooses records by a text, as the console does.

use crate::json_lines::DecodedRecord;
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
        let texts = [&decoded.key, &decoded.value].map(|part| Some(part.as_ref()?.as_ref().ok()?.json.as_str()));
        record.contains(&self.0, texts)
    }
}
