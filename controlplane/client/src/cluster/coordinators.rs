//! Finds the coordinators of groups and transactions.

use super::session::Session;
use crate::error::{Result, Subject, check};
use base::SortedMap;
use wire::ApiKey;
use wire::messages::FindCoordinatorRequest;

/// The last version of FindCoordinator that has a single key.
const SINGLE_KEY_VERSION: i16 = 3;
const NEWEST_VERSION: i16 = 6;

/// The numbers are the key types of FindCoordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CoordinatorType {
    Group = 0,
    Transaction = 1,
}

impl CoordinatorType {
    pub(super) fn subject(self, key: &str) -> Subject<'_> {
        match self {
            CoordinatorType::Group => Subject::Group(key),
            CoordinatorType::Transaction => Subject::Transaction(key),
        }
    }
}

/// Asks once, in one request if the broker supports that. The error of one key does not fail the others.
pub(super) fn find_coordinators(
    session: &mut Session,
    kind: CoordinatorType,
    keys: &[&str],
) -> Result<SortedMap<String, Result<i32>>> {
    let mut nodes = SortedMap::new();
    let mut note = |key: &str, code, message: Option<&str>, node| {
        nodes.insert(key.to_owned(), check(code, message, kind.subject(key)).map(|()| node));
    };
    let mut request = FindCoordinatorRequest { key_type: kind as i8, ..Default::default() };
    if session.version(ApiKey::FindCoordinator, NEWEST_VERSION)? > SINGLE_KEY_VERSION {
        request.coordinator_keys = keys.iter().map(|key| (*key).into()).collect();
        for found in session.call(NEWEST_VERSION, &request)?.coordinators {
            note(&found.key, found.error_code, found.error_message.as_deref(), found.node_id);
        }
    } else {
        for key in keys {
            request.key = (*key).into();
            let found = session.call(SINGLE_KEY_VERSION, &request)?;
            note(key, found.error_code, found.error_message.as_deref(), found.node_id);
        }
    }
    Ok(nodes)
}
