//! A parsed pattern. It cannot outgrow the limits here, so the cost of compiling it is known before that starts.

use super::ascii_set::AsciiSet;
use super::scanner::{Parsed, RepeatCount};
use regex_syntax::hir::{Class, Hir, Look, Repetition};

/// The most characters and operators when all repeat counts are written out. Only such counts can reach it.
pub(super) const ELEMENTS_MAX: u32 = 100_000;
/// The most levels of sequences, alternations and repetitions. The compiler needs stack for each.
pub(super) const DEPTH_MAX: u32 = 100;

pub(super) struct Expression {
    kind: Kind,
    elements: u32,
    depth: u32,
}

enum Kind {
    Character(AsciiSet),
    Assertion(Look),
    Sequence(Vec<Expression>),
    Alternation(Vec<Expression>),
    Repetition(Box<Expression>, RepeatCount),
}

impl Expression {
    pub fn character(set: AsciiSet) -> Expression {
        Expression { kind: Kind::Character(set), elements: 1, depth: 0 }
    }

    pub fn assertion(look: Look) -> Expression {
        Expression { kind: Kind::Assertion(look), elements: 1, depth: 0 }
    }

    pub fn sequence(parts: Vec<Expression>) -> Parsed<Expression> {
        Expression::joined(parts, Kind::Sequence)
    }

    pub fn alternation(parts: Vec<Expression>) -> Parsed<Expression> {
        Expression::joined(parts, Kind::Alternation)
    }

    pub fn repeated(self, count: RepeatCount) -> Parsed<Expression> {
        let copies = count.max.unwrap_or(count.min).max(1);
        let branches = count.max.map_or(1, |max| max - count.min);
        let elements = self.elements * copies + branches;
        Expression { elements, depth: self.depth + 1, kind: Kind::Repetition(Box::new(self), count) }.within_limits()
    }

    /// The same expression for the compiler of the crate `regex_automata`.
    pub fn into_hir(self) -> Hir {
        match self.kind {
            Kind::Character(set) => Hir::class(Class::Bytes(set.to_class())),
            Kind::Assertion(look) => Hir::look(look),
            Kind::Sequence(parts) => Hir::concat(parts.into_iter().map(Expression::into_hir).collect()),
            Kind::Alternation(parts) => Hir::alternation(parts.into_iter().map(Expression::into_hir).collect()),
            Kind::Repetition(part, RepeatCount { min, max }) => {
                Hir::repetition(Repetition { min, max, greedy: true, sub: Box::new(part.into_hir()) })
            }
        }
    }

    fn joined(mut parts: Vec<Expression>, kind: fn(Vec<Expression>) -> Kind) -> Parsed<Expression> {
        if parts.len() == 1 {
            return Ok(parts.remove(0));
        }
        let elements = parts.iter().map(|part| part.elements).fold(1, u32::saturating_add);
        let depth = parts.iter().map(|part| part.depth + 1).fold(0, u32::max);
        Expression { kind: kind(parts), elements, depth }.within_limits()
    }

    fn within_limits(self) -> Parsed<Expression> {
        if self.elements > ELEMENTS_MAX {
            return Err(format!("the repeat counts expand the expression to more than {ELEMENTS_MAX} elements"));
        }
        if self.depth > DEPTH_MAX {
            return Err(format!("the expression nests more than {DEPTH_MAX} levels deep"));
        }
        Ok(self)
    }
}
