//! The pattern of ListTransactions (KIP-1152): a regular expression in the syntax of RE2 that must match a whole
//! transactional id. A match can pause after any byte, and the limits here keep the compilation short.

use super::ascii_set::AsciiSet;
use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::start;
use regex_automata::{Anchored, MatchKind};
use regex_syntax::ast::{self, Ast, ClassSetBinaryOp, ClassSetItem, Flag};
use regex_syntax::hir::translate::Translator;
use regex_syntax::hir::{Hir, Look};
use std::str::Chars;
use std::task::Poll;

const PATTERN_BYTES_MAX: usize = 8 << 10;
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// A class such as `\pL` has hundreds of ranges, which the compiler copies and sorts.
const UNICODE_CLASSES_MAX: usize = 32;
/// To ignore case in a class, the compiler visits each of its characters. That takes milliseconds for a wide class.
const WIDE_CLASSES_MAX: usize = 4;
/// A range of more characters than this makes its class wide.
const NARROW_RANGE_MAX: u32 = 256;

/// The steps that a slice of a search may still take. A step is the visit of one state of a pattern.
#[derive(Debug)]
pub(crate) struct WorkBudget(usize);

impl WorkBudget {
    /// The work of one slice. It takes a few milliseconds at most.
    pub fn of_slice() -> WorkBudget {
        WorkBudget(500_000)
    }

    pub fn is_spent(&self) -> bool {
        self.0 == 0
    }

    pub fn spend(&mut self, steps: usize) {
        self.0 = self.0.saturating_sub(steps);
    }
}

/// The text is no regular expression, or it exceeds a limit.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct InvalidPattern;

pub(crate) struct IdPattern {
    automaton: DFA,
    cache: Cache,
    /// The match that has paused.
    paused: Option<PartialMatch>,
}

struct PartialMatch {
    state: LazyStateID,
    position: usize,
}

impl IdPattern {
    pub fn compile(pattern: &str) -> Result<IdPattern, InvalidPattern> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(InvalidPattern);
        }
        let pattern = with_re2_escapes(pattern)?;
        let syntax = ast::parse::Parser::new().parse(&pattern).or(Err(InvalidPattern))?;
        ast::visit(&syntax, CaseFoldingCost::default())?;
        let expression = Translator::new().translate(&pattern, &syntax).or(Err(InvalidPattern))?;
        let whole = Hir::concat(vec![expression, Hir::look(Look::End)]);
        let limits =
            thompson::Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX)).which_captures(WhichCaptures::None);
        let states = thompson::Compiler::new().configure(limits).build_from_hir(&whole).or(Err(InvalidPattern))?;
        let options = DFA::config().match_kind(MatchKind::All).skip_cache_capacity_check(true);
        let automaton = DFA::builder().configure(options).build_from_nfa(states).or(Err(InvalidPattern))?;
        Ok(IdPattern { cache: automaton.create_cache(), automaton, paused: None })
    }

    /// Whether the pattern matches. After `Pending`, the next call must name the same id.
    pub fn poll_match(&mut self, id: &str, budget: &mut WorkBudget) -> Poll<bool> {
        const NEVER_GIVES_UP: &str = "the automaton may clear its cache any number of times";
        let IdPattern { automaton, cache, paused } = self;
        let PartialMatch { mut state, position } = paused.take().unwrap_or_else(|| {
            let anchored = start::Config::new().anchored(Anchored::Yes);
            PartialMatch { state: automaton.start_state(cache, &anchored).expect(NEVER_GIVES_UP), position: 0 }
        });
        // A transition that is not in the cache may visit every state of the pattern.
        let steps = automaton.get_nfa().states().len();
        for (position, byte) in id.bytes().enumerate().skip(position) {
            if state.is_dead() {
                return Poll::Ready(false);
            }
            if budget.is_spent() {
                *paused = Some(PartialMatch { state, position });
                return Poll::Pending;
            }
            let is_cached = !state.is_tagged() && !automaton.next_state_untagged(cache, state, byte).is_unknown();
            budget.spend(if is_cached { 1 } else { steps });
            state = automaton.next_state(cache, state, byte).expect(NEVER_GIVES_UP);
        }
        budget.spend(steps);
        Poll::Ready(automaton.next_eoi_state(cache, state).expect(NEVER_GIVES_UP).is_match())
    }
}

/// Rewrites the escapes that mean something else in RE2 than in the crate `regex_syntax`. In RE2, `\d`, `\s`, `\w` and
/// `\b` know only ASCII, and `\Q...\E` quotes text, as Java's `Pattern.quote` does.
fn with_re2_escapes(pattern: &str) -> Result<String, InvalidPattern> {
    let mut plain = String::new();
    let mut rest = pattern.chars();
    let mut unicode_classes = 0;
    while let Some(character) = rest.next() {
        if character != '\\' {
            plain.push(character);
            continue;
        }
        match rest.next().ok_or(InvalidPattern)? {
            'Q' => {
                let (text, after) = rest.as_str().split_once(r"\E").unwrap_or((rest.as_str(), ""));
                regex_syntax::escape_into(text, &mut plain);
                rest = after.chars();
            }
            'd' => plain += "[0-9]",
            'D' => plain += "[^0-9]",
            's' => plain += r"[\t\n\f\r\x20]",
            'S' => plain += r"[^\t\n\f\r\x20]",
            'w' => plain += "[[:word:]]",
            'W' => plain += "[^[:word:]]",
            'b' => plain += r"(?-u:\b)",
            'B' => plain += r"(?-u:\B)",
            letter @ ('p' | 'P') => {
                unicode_classes += 1;
                plain += &unicode_class(&mut rest, letter == 'P').ok_or(InvalidPattern)?;
            }
            literal @ ('<' | '>') => plain.push(literal),
            other => plain.extend(['\\', other]),
        }
    }
    if unicode_classes > UNICODE_CLASSES_MAX { Err(InvalidPattern) } else { Ok(plain) }
}

/// Takes the name after `\p` or `\P`, and returns the class as `regex_syntax` writes it. `None` if RE2/J lacks the name.
fn unicode_class(rest: &mut Chars<'_>, mut is_negated: bool) -> Option<String> {
    let (mut name, after) = match rest.as_str().strip_prefix('{') {
        Some(braced) => braced.split_once('}')?,
        None => rest.as_str().split_at_checked(1)?,
    };
    *rest = after.chars();
    if let Some(positive) = name.strip_prefix('^') {
        name = positive;
        is_negated = !is_negated;
    }
    AsciiSet::of_unicode_class(name, false)?;
    let members = match name {
        // UTF-8 has no surrogates.
        "Cs" => r"\P{Any}".to_owned(),
        "Unknown" => r"\p{Cn}\p{Co}".to_owned(),
        _ => return Some(format!(r"\{}{{{name}}}", if is_negated { 'P' } else { 'p' })),
    };
    Some(format!("[{}{members}]", if is_negated { "^" } else { "" }))
}

/// Refuses a pattern that ignores case and has more than `WIDE_CLASSES_MAX` wide classes.
#[derive(Default)]
struct CaseFoldingCost {
    ignores_case: bool,
    /// The class that is being visited is wide so far.
    is_wide: bool,
    wide_classes: usize,
}

impl ast::Visitor for CaseFoldingCost {
    type Output = ();
    type Err = InvalidPattern;

    fn finish(self) -> Result<(), InvalidPattern> {
        if self.ignores_case && self.wide_classes > WIDE_CLASSES_MAX { Err(InvalidPattern) } else { Ok(()) }
    }

    fn visit_post(&mut self, syntax: &Ast) -> Result<(), InvalidPattern> {
        let flags = match syntax {
            Ast::Flags(set) => Some(&set.flags),
            Ast::Group(group) => group.flags(),
            _ => None,
        };
        self.ignores_case |= flags.is_some_and(|flags| flags.flag_state(Flag::CaseInsensitive) == Some(true));
        self.is_wide |= matches!(syntax, Ast::ClassUnicode(_));
        self.wide_classes += usize::from(std::mem::take(&mut self.is_wide));
        Ok(())
    }

    fn visit_class_set_item_post(&mut self, item: &ClassSetItem) -> Result<(), InvalidPattern> {
        match item {
            ClassSetItem::Range(range) => {
                self.is_wide |= u32::from(range.end.c) - u32::from(range.start.c) >= NARROW_RANGE_MAX;
            }
            ClassSetItem::Unicode(_) => {
                self.wide_classes += 1;
                self.is_wide = true;
            }
            ClassSetItem::Ascii(class) => self.is_wide |= class.negated,
            // The compiler ignores case in the inner class, then negates it, and later visits the outer class.
            ClassSetItem::Bracketed(class) => {
                self.wide_classes += usize::from(self.is_wide);
                self.is_wide |= class.negated;
            }
            _ => {}
        }
        Ok(())
    }

    /// RE2 has no operations on classes, such as `&&`.
    fn visit_class_set_binary_op_pre(&mut self, _: &ClassSetBinaryOp) -> Result<(), InvalidPattern> {
        Err(InvalidPattern)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Matches with a pause after every byte.
    fn matches(pattern: &mut IdPattern, id: &str) -> bool {
        let polls = std::iter::repeat_with(|| pattern.poll_match(id, &mut WorkBudget(1)));
        let mut results = polls.take(id.len() + 1).filter(Poll::is_ready);
        results.next().expect("each call takes a byte") == Poll::Ready(true)
    }

    #[test]
    fn a_pattern_matches_whole_ids_as_in_re2() {
        for (text, matching, other) in [
            ("a|ab", "ab", "abc"),
            ("a.c", "aéc", "a\nc"),
            ("[^a][éè]", "ßé", "aé"),
            (r"\d\w\s", "1_ ", "١_ "),
            (r"[\d-]+\D\W\S", "1-2xéé", "1-2xxx"),
            (r".*\bb\B.", "ébc", "abc"),
            ("(?i)tx-[a-f]+", "TX-Ab", "TX-g"),
            (r"\Qa.b\E.*\Q(\", r"a.b-(\", r"axb-(\"),
            (r"\\Q\<", r"\Q<", "Q<"),
            (r"\pL+\p{Nd}", "éa١", "é-1"),
            (r"\PL\p{^Lu}\P{^Lu}", "1éÉ", "1ÉÉ"),
            (r"(?i)[\p{Lu}-]+", "é-A", "é_A"),
            (r"\P{Cs}\P{Unknown}\p{Sc}", "ab€", "abc"),
            (r"\p{Greek}\P{Latin}\p{Old_Italic}?", "αж", "αa"),
            ("^a*?$", "aaa", "baaa"),
            ("(?x) a # a comment", "a", " a"),
        ] {
            let mut pattern = IdPattern::compile(text).unwrap_or_else(|_| panic!("{text}"));
            assert!(!matches(&mut pattern, other), "{text} {other}");
            assert!(matches(&mut pattern, matching), "{text} {matching}");
        }
    }

    #[test]
    fn a_large_pattern_is_cheap_for_ids_that_are_alike() {
        let mut pattern = IdPattern::compile(".{0,255}").unwrap();
        let mut budget = WorkBudget::of_slice();
        for number in 0..50 {
            assert_eq!(pattern.poll_match(&format!("{number:040}"), &mut budget), Poll::Ready(true));
        }
    }

    #[test]
    fn a_pattern_that_would_take_long_to_compile_is_refused() {
        let wide = r"[\x00-\x{10FFFF}]";
        let refused = [
            "a".repeat(PATTERN_BYTES_MAX + 1),
            "((a{100}){100}){100}".to_owned(),
            r"\p{Zs}".repeat(UNICODE_CLASSES_MAX + 1),
            format!("(?i){}", r"\pL".repeat(WIDE_CLASSES_MAX + 1)),
            "[a&&b]".to_owned(),
            format!("(?i){}", wide.repeat(WIDE_CLASSES_MAX + 1)),
            format!("(?i:{})", r"[a\S]".repeat(WIDE_CLASSES_MAX + 1)),
            format!("(?i){}{wide}{}", "[a".repeat(WIDE_CLASSES_MAX), "]".repeat(WIDE_CLASSES_MAX)),
        ];
        for text in refused {
            assert!(IdPattern::compile(&text).is_err(), "{text}");
        }
        let accepted = ["a".repeat(PATTERN_BYTES_MAX), ".{1000}".to_owned(), wide.repeat(9), r"(?i)\S[^a]".repeat(9)];
        for text in accepted {
            assert!(IdPattern::compile(&text).is_ok(), "{text}");
        }
    }
}
