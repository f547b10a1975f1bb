//! The cases `commands/`, which run the everyday commands of the executable against each broker.
//!
//! A command that is wrong would be wrong for both brokers. So these cases also state what they expect.

mod drives;
mod groups;
pub mod invocation;
mod operations;
mod records;
mod secured;
mod suggestions;
pub(crate) mod topics;

use crate::Result;
use crate::cases::case::{Case, CaseContext};
use serde_json::Value;

type Run = fn(&mut CaseContext<'_>) -> Result<Value>;

const CASES: &[(&str, Run)] = &[
    ("commands/produce/text", records::produce::text),
    ("commands/produce/codecs", records::produce::codecs),
    ("commands/produce/round-trip", records::produce::round_trip),
    ("commands/produce/bad-lines", records::produce::bad_lines),
    ("commands/consume/positions", records::consume::positions),
    ("commands/consume/transactions", records::consume::transactions),
    ("commands/consume/control-characters", records::consume::control_characters),
    ("commands/consume/sharing", records::members::sharing),
    ("commands/consume/blocked-output", records::members::blocked_output),
    ("commands/consume/changing-topic", records::members::changing_topic),
    ("commands/drives", drives::run),
    ("commands/group/terminal", groups::on_a_terminal),
    ("commands/group/many", groups::many),
    ("commands/open-transactions", groups::open_transactions),
    ("commands/secured", secured::run),
    ("commands/suggestions", suggestions::run),
    ("commands/topic/batches", topics::batches),
    ("commands/topic/life", topics::life),
    ("commands/topic/trim", topics::trim),
];

pub(crate) fn cases() -> impl Iterator<Item = Case> {
    CASES.iter().map(|(name, run)| Case::new(*name, run))
}
