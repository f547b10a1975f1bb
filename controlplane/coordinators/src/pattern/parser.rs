//! Parses the syntax of RE2/J 1.8 in one pass, without recursion.
//!
//! The parser of the crate `regex_syntax` cannot do this: it refuses some patterns that Kafka accepts, gives others
//! another meaning, and has other errors. Captures and greediness are dropped, because a whole name matches or does not.

use super::ascii_set::AsciiSet;
use super::classes::{bracketed_class, escaped_class};
use super::expression::Expression;
use super::scanner::{Parsed, RepeatCount, Scanner};
use base::SortedSet;
use regex_syntax::hir::Look;
use std::mem;

/// The longest string of the protocol.
pub(super) const TEXT_BYTES_MAX: usize = i16::MAX as usize;

const ESCAPED_ASSERTIONS: [(&str, Look); 4] =
    [("A", Look::Start), ("z", Look::End), ("b", Look::WordAscii), ("B", Look::WordAsciiNegate)];

pub(super) fn parse(text: &str) -> Parsed<Expression> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("the expression is longer than {TEXT_BYTES_MAX} bytes"));
    }
    let mut parser = Parser {
        text: Scanner::new(text),
        group: Group::default(),
        outer_groups: Vec::new(),
        capture_names: SortedSet::new(),
        follows_repetition: false,
    };
    while let Some(character) = parser.text.take_char() {
        parser.read_token(character)?;
        // RE2/J also counts a brace that is an ordinary character.
        parser.follows_repetition = matches!(character, '*' | '+' | '?' | '{');
    }
    if !parser.outer_groups.is_empty() {
        return Err("missing closing )".into());
    }
    parser.group.finish()
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multiline: bool,
    dot_matches_newline: bool,
}

/// The whole pattern, or a parenthesis that is open.
#[derive(Default)]
struct Group {
    flags: Flags,
    alternatives: Vec<Expression>,
    /// What follows the last `|`.
    sequence: Vec<Expression>,
}

impl Group {
    fn end_alternative(&mut self) -> Parsed<()> {
        self.alternatives.push(Expression::sequence(mem::take(&mut self.sequence))?);
        Ok(())
    }

    fn finish(mut self) -> Parsed<Expression> {
        self.end_alternative()?;
        Expression::alternation(self.alternatives)
    }
}

struct Parser<'a> {
    text: Scanner<'a>,
    group: Group,
    outer_groups: Vec<Group>,
    capture_names: SortedSet<&'a str>,
    follows_repetition: bool,
}

impl Parser<'_> {
    fn read_token(&mut self, first: char) -> Parsed<()> {
        let flags = self.group.flags;
        match first {
            '(' if self.text.skip("?P<") || self.text.skip("?<") => self.open_named_group()?,
            '(' if self.text.skip("?") => self.read_flags()?,
            '(' => self.open_group(),
            ')' => self.close_group()?,
            '|' => self.group.end_alternative()?,
            '*' => self.repeat(RepeatCount { min: 0, max: None })?,
            '+' => self.repeat(RepeatCount { min: 1, max: None })?,
            '?' => self.repeat(RepeatCount { min: 0, max: Some(1) })?,
            '{' => match self.text.take_repeat_count()? {
                Some(count) => self.repeat(count)?,
                None => self.push_literal(first.into()),
            },
            '^' => self.push_assertion(if flags.is_multiline { Look::StartLF } else { Look::Start }),
            '$' => self.push_assertion(if flags.is_multiline { Look::EndLF } else { Look::End }),
            '.' => self.push_set(if flags.dot_matches_newline { AsciiSet::ALL } else { AsciiSet::ALL_BUT_NEWLINE }),
            '[' => {
                let set = bracketed_class(&mut self.text, flags.ignores_case)?;
                self.push_set(set);
            }
            '\\' => self.read_escape()?,
            _ => self.push_literal(first.into()),
        }
        Ok(())
    }

    fn read_escape(&mut self) -> Parsed<()> {
        if self.text.skip("Q") {
            let quoted = self.text.take_until(r"\E").unwrap_or_else(|| self.text.take_rest());
            quoted.chars().for_each(|character| self.push_literal(character.into()));
        } else if let Some((_, look)) = ESCAPED_ASSERTIONS.into_iter().find(|(letter, _)| self.text.skip(letter)) {
            self.push_assertion(look);
        } else if let Some(set) = escaped_class(&mut self.text, self.group.flags.ignores_case)? {
            self.push_set(set);
        } else {
            let code = self.text.take_escaped()?;
            self.push_literal(code);
        }
        Ok(())
    }

    /// Reads the rest of `(?i-s)`, which holds to the end of its group, or of `(?i-s:`, which opens a group.
    fn read_flags(&mut self) -> Parsed<()> {
        let mut flags = self.group.flags;
        let mut enables = true;
        loop {
            match self.text.take_char() {
                Some('i') => flags.ignores_case = enables,
                Some('m') => flags.is_multiline = enables,
                Some('s') => flags.dot_matches_newline = enables,
                Some('U') => {}
                Some('-') if enables && !self.text.is_at(")") && !self.text.is_at(":") => enables = false,
                Some(':') => {
                    self.open_group();
                    break;
                }
                Some(')') => break,
                _ => return Err("invalid or unsupported Perl syntax".into()),
            }
        }
        self.group.flags = flags;
        Ok(())
    }

    fn open_named_group(&mut self) -> Parsed<()> {
        let name = self.text.take_until(">").unwrap_or_default();
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
            return Err("invalid named capture".into());
        }
        if !self.capture_names.insert(name) {
            return Err("duplicate capture group name".into());
        }
        self.open_group();
        Ok(())
    }

    fn open_group(&mut self) {
        let inner = Group { flags: self.group.flags, ..Group::default() };
        self.outer_groups.push(mem::replace(&mut self.group, inner));
    }

    fn close_group(&mut self) -> Parsed<()> {
        // This is how RE2/J describes a `)` without a `(`.
        let outer = self.outer_groups.pop().ok_or("regexp/syntax: internal error")?;
        let inner = mem::replace(&mut self.group, outer);
        self.group.sequence.push(inner.finish()?);
        Ok(())
    }

    fn repeat(&mut self, count: RepeatCount) -> Parsed<()> {
        if self.follows_repetition {
            return Err("invalid nested repetition operator".into());
        }
        self.text.skip("?");
        let part = self.group.sequence.pop().ok_or("missing argument to repetition operator")?;
        self.group.sequence.push(part.repeated(count)?);
        Ok(())
    }

    fn push_literal(&mut self, code: u32) {
        self.push_set(AsciiSet::of_range(code..=code, self.group.flags.ignores_case));
    }

    fn push_set(&mut self, set: AsciiSet) {
        self.group.sequence.push(Expression::character(set));
    }

    fn push_assertion(&mut self, look: Look) {
        self.group.sequence.push(Expression::assertion(look));
    }
}
