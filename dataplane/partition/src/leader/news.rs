//! Collects the news of a turn for the sessions of followers, so that each session gets few messages.

use crate::effects::Effects;
use base::PartitionId;
use handoff::{FollowerNews, FollowerSessionId, NewRecords, Outcome, WatchedChange};

/// Partitions in one message.
const NEWS_AN_OUTCOME: usize = 128;
/// So many of the newest outcomes are searched for one of the same session.
const SEARCHED_OUTCOMES: usize = 16;

pub(crate) fn tell(effects: &mut Effects, session: FollowerSessionId, partition: PartitionId, news: FollowerNews) {
    add(effects, session, WatchedChange { partition, news, records: None });
}

/// Ends a watch with the records that the session would ask for.
pub(crate) fn tell_records(effects: &mut Effects, session: FollowerSessionId, records: NewRecords) {
    let partition = records.stored.partition;
    add(effects, session, WatchedChange { partition, news: FollowerNews::AskAgain, records: Some(records) });
}

/// Adds to the last message for the session, or begins a new one.
fn add(effects: &mut Effects, session: FollowerSessionId, change: WatchedChange) {
    for (_, outcome) in effects.outputs().outcomes.iter_mut().rev().take(SEARCHED_OUTCOMES) {
        if let Outcome::FollowerNews { session: its, entries } = outcome
            && *its == session
        {
            if entries.len() == NEWS_AN_OUTCOME {
                break;
            }
            return entries.push(change);
        }
    }
    let mut entries = effects.news_lists().changes.take();
    entries.push(change);
    effects.answer(session.core, Outcome::FollowerNews { session, entries });
}
