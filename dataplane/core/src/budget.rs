//! The budgets of one turn. A step that has used up its budget continues in the next turn.

pub(crate) const COMPLETIONS_A_STEP: usize = 64;
pub(crate) const NET_OPERATIONS_A_TURN: usize = 64;
/// Messages of other cores. A message counts one for itself and one for each partition in it.
const MESSAGES_A_TURN: usize = 128;
pub(crate) const JOBS_A_TURN: usize = 16;
/// Events of the log. One commit can cause an event for each of very many partitions. This is more than one turn
/// appends, so the backlog of events does not grow.
const LOG_EVENTS_A_TURN: usize = 2 * MESSAGES_A_TURN;
/// Buffers that one turn takes back from other cores.
pub(crate) const RETURNS_A_TURN: usize = 128;

/// What is left of the budgets of steps that one turn takes twice.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    pub(crate) messages: usize,
    pub(crate) log_events: usize,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget { messages: MESSAGES_A_TURN, log_events: LOG_EVENTS_A_TURN }
    }
}
