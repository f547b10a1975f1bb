//! Suggests a topic or a group for a name that may be misspelt.

use super::Cluster;
use super::fan_out::ask_all_brokers;
use crate::error::{ClientError, NameKind, Result};
use std::time::Duration;
use wire::messages::ListGroupsRequest;

/// An error waits only so long for its suggestion.
const LISTING_TIME: Duration = Duration::from_secs(2);

impl Cluster {
    /// Adds "did you mean" to an error about a topic or a group. The brokers list only names that the user may see.
    /// That costs a request for all of them, so call it only for an error that a person will read.
    pub fn suggest(&mut self, error: ClientError) -> ClientError {
        error.with_suggestion(|kind| self.within(LISTING_TIME, |cluster| names(cluster, kind)).unwrap_or_default())
    }
}

fn names(cluster: &mut Cluster, kind: NameKind) -> Result<Vec<String>> {
    Ok(match kind {
        NameKind::Topic => cluster.metadata(None)?.topics.into_keys().collect(),
        NameKind::Group => {
            let responses = ask_all_brokers(cluster, 5, &ListGroupsRequest::default(), |response| response.error_code)?;
            responses.iter().flat_map(|response| &response.groups).map(|group| group.group_id.to_string()).collect()
        }
    })
}
