//! Limits how often one request asks about the same group or transactional id.

use base::SortedMap;
use wire::{ErrorCode, KafkaString};

/// Kafka answers every mention. Without a limit, a short request could name a large group so often that the response
/// fills the memory.
const MENTIONS_MAX: usize = 3;

/// The ids that a request has named so far.
#[derive(Default)]
pub(crate) struct Mentions(SortedMap<KafkaString, usize>);

impl Mentions {
    /// Counts one mention, and refuses it if it exceeds the limit.
    pub fn admit(&mut self, id: &KafkaString) -> Result<(), ErrorCode> {
        let count = self.0.entry(id.clone()).or_default();
        *count += 1;
        if *count <= MENTIONS_MAX { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
    }
}
