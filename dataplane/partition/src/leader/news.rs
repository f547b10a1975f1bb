//! Collects the news of a turn for the sessions of followers, so that each session gets few messages.

use crate::effects::Effects;
use base::PartitionId;
use handoff::{FollowerNews, FollowerSessionId, Outcome};

/// Partitions in one message.
const NEWS_AN_OUTCOME: usize = 128;
/// So many of the newest outcomes are searched for one of the same session.
const SEARCHED_OUTCOMES: usize = 16;

/// Adds to the last message for the session, or begins a new one.
pub(crate) fn tell(effects: &mut Effects, session: FollowerSessionId, partition: PartitionId, news: FollowerNews) {
    for (_, outcome) in effects.outputs().outcomes.iter_mut().rev().take(SEARCHED_OUTCOMES) {
        if let Outcome::FollowerNews { session: its, entries } = outcome
            && *its == session
        {
            if entries.len() == NEWS_AN_OUTCOME {
                break;
            }
            return entries.push((partition, news));
        }
    }
    effects.answer(session.core, Outcome::FollowerNews { session, entries: vec![(partition, news)] });
}
