//! The pattern with which a consumer subscribes (KIP-848): a regular expression that must match a whole topic name.

use super::parser::parse;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::{Anchored, Input, MatchKind};
use regex_syntax::hir::{Hir, Look};

/// The automaton builds its states while it matches, and starts anew when they take this much memory. A pattern near
/// the limits of `expression.rs` gets the few megabytes more that it needs.
const CACHE_BYTES: usize = 4 << 20;
/// The automaton gives up when it has started anew so often. That bounds a job to about a second.
const CACHE_FILLS_MAX: usize = 8;

/// Matching the topics of the cluster would take too long.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TooCostly;

pub(crate) struct TopicPattern {
    automaton: DFA,
    cache: Cache,
}

impl TopicPattern {
    /// Says what is wrong with a pattern. The time is linear in its length, so the event loop may call this.
    pub fn check(text: &str) -> Result<(), String> {
        parse(text).map(drop)
    }

    /// `None` if `check` refuses the text. Compiling and matching can take long, and belong in a job.
    pub fn compile(text: &str) -> Option<TopicPattern> {
        TopicPattern::with_cache(text, CACHE_BYTES)
    }

    pub(super) fn with_cache(text: &str, cache_bytes: usize) -> Option<TopicPattern> {
        let whole = Hir::concat(vec![parse(text).ok()?.into_hir(), Hir::look(Look::End)]);
        let options = thompson::Config::new().utf8(false).nfa_size_limit(None).which_captures(WhichCaptures::None);
        let states = thompson::Compiler::new().configure(options).build_from_hir(&whole).ok()?;
        let options = DFA::config()
            .match_kind(MatchKind::All)
            .cache_capacity(cache_bytes)
            .skip_cache_capacity_check(true)
            .minimum_cache_clear_count(Some(CACHE_FILLS_MAX));
        let automaton = DFA::builder().configure(options).build_from_nfa(states).ok()?;
        Some(TopicPattern { cache: automaton.create_cache(), automaton })
    }

    /// A name that is not ASCII is no topic name, and never matches.
    pub fn matches(&mut self, topic: &str) -> Result<bool, TooCostly> {
        let found = self.automaton.try_search_fwd(&mut self.cache, &Input::new(topic).anchored(Anchored::Yes));
        found.map(|found| found.is_some()).or(Err(TooCostly))
    }
}
