//! Small types that all modules use.

use crate::excuses::Excuse;
use base::{Random, SortedMap};
use std::ops::RangeInclusive;
use std::time::Duration;
use wire::{ErrorCode, RequestKind};

/// What the broker has done wrong.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Violation(pub String);

pub type Checked<T> = Result<T, Violation>;

#[derive(Clone, Debug)]
pub struct VersionedRequest {
    pub version: i16,
    pub body: RequestKind,
}

impl VersionedRequest {
    pub fn new(version: i16, body: impl Into<RequestKind>) -> VersionedRequest {
        VersionedRequest { version, body: body.into() }
    }
}

/// How often each situation has occurred. A run that misses one proves nothing about it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Situations(SortedMap<String, u64>);

impl Situations {
    pub fn count(&mut self, name: &str) {
        self.raise(name, 1);
    }

    pub fn count_if(&mut self, has_occurred: bool, name: &str) {
        if has_occurred {
            self.count(name);
        }
    }

    pub(crate) fn excuse(&mut self, excuse: Excuse) {
        self.count(excuse.name);
    }

    pub fn add(&mut self, other: &Situations) {
        other.0.iter().for_each(|(name, count)| self.raise(name, *count));
    }

    pub fn raise(&mut self, name: &str, by: u64) {
        match self.0.get_mut(name) {
            Some(count) => *count += by,
            None => drop(self.0.insert(name.to_owned(), by)),
        }
    }

    pub fn get(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or_default()
    }
}

impl std::fmt::Display for Situations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|(name, count)| writeln!(f, "{count:>9} {name}"))
    }
}

/// Returns whether all codes are NONE. An error that clients do not retry is a violation.
pub fn all_succeed(what: &str, codes: impl IntoIterator<Item = i16>) -> Checked<bool> {
    let mut succeed = true;
    for code in codes.into_iter().filter(|code| *code != 0) {
        if !ErrorCode::from_code(code).is_some_and(ErrorCode::is_retriable) {
            return Err(Violation(format!("{what} is answered with {}", ErrorCode::name_of(code))));
        }
        succeed = false;
    }
    Ok(succeed)
}

pub fn some_time(random: &mut Random, most: Duration) -> Duration {
    Duration::from_micros(random.below(most.as_micros() as u64 + 1))
}

pub(crate) fn some_version(random: &mut Random, versions: RangeInclusive<i16>) -> i16 {
    versions.start() + random.below(versions.len() as u64) as i16
}

pub fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}

pub(crate) fn fork(random: &mut Random) -> Random {
    Random::from_seed(random.next_u64())
}
