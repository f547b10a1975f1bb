//! Which records a visitor asks for, in a list or in an export.

use super::data::Decoders;
use crate::api::call::Call;
use crate::api::place::{Place, Time};
use client::OffsetSpec;
use serde::Deserialize;

#[derive(Deserialize)]
pub(super) struct Reading {
    pub topic: String,
    pub partition: Option<i32>,
    pub from: Option<String>,
    offset: Option<String>,
    time: Option<Time>,
    utc_offset: Option<i16>,
    pub cursor: Option<String>,
    filter: Option<String>,
    pub limit: Option<usize>,
    committed: Option<bool>,
    decode: Option<bool>,
}

impl Reading {
    pub fn place<'a>(&'a self, kind: &'a str) -> Place<'a> {
        Place { kind, offset: self.offset.as_deref(), time: self.time.as_ref(), utc_offset: self.utc_offset }
    }

    pub fn is_committed(&self) -> bool {
        self.committed == Some(true)
    }

    pub fn end(&self) -> OffsetSpec {
        if self.is_committed() { OffsetSpec::StableEnd } else { OffsetSpec::End }
    }

    pub fn decoders(&self, call: &Call<'_>) -> Decoders {
        Decoders::new(&call.sources.schemas, &self.topic, self.decode == Some(true))
    }

    /// In lower case.
    pub fn filter(&self) -> String {
        self.filter.as_deref().unwrap_or_default().to_lowercase()
    }
}
