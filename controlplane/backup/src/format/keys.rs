//! The names of the objects.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The object that tells a person what the store holds.
pub(crate) const LABEL: &str = "pollux-backup.txt";
pub(crate) const POINTS: &str = "points/";
pub(crate) const PACKS: &str = "packs/";
pub(crate) const BASES: &str = "bases/";
const SMALL: &str = "-small";

/// A random number of a writer. It keeps the packs of two writers apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunId(pub u64);

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PackName<'a> {
    /// The name of its series, or else the `small_folder` of that.
    pub folder: &'a str,
    pub number: u64,
    pub run: RunId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BaseName {
    /// That of the point whose content it has.
    pub number: u64,
    pub run: RunId,
}

impl fmt::Display for RunId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}", self.0)
    }
}

pub(crate) fn point_key(number: u64) -> String {
    format!("{POINTS}{number:012}")
}

pub(crate) fn point_number(key: &str) -> Option<u64> {
    key.strip_prefix(POINTS)?.parse().ok().filter(|number| *number < u64::MAX && point_key(*number) == key)
}

pub(crate) fn small_folder(series: &str) -> String {
    format!("{series}{SMALL}")
}

fn parse_number_and_run(name: &str) -> Option<(u64, RunId)> {
    let (number, run) = name.split_once('-')?;
    Some((number.parse().ok()?, RunId(u64::from_str_radix(run, 16).ok()?)))
}

impl PackName<'_> {
    pub fn key(&self) -> String {
        format!("{PACKS}{}/{:012}-{}", self.folder, self.number, self.run)
    }

    pub fn parse(key: &str) -> Option<PackName<'_>> {
        let (folder, name) = key.strip_prefix(PACKS)?.split_once('/')?;
        let (number, run) = parse_number_and_run(name)?;
        Some(PackName { folder, number, run }).filter(|name| name.key() == key)
    }

    pub fn series_if_small(&self) -> Option<&str> {
        self.folder.strip_suffix(SMALL)
    }
}

impl BaseName {
    pub fn key(&self) -> String {
        format!("{BASES}{:012}-{}", self.number, self.run)
    }

    pub fn parse(key: &str) -> Option<BaseName> {
        let (number, run) = parse_number_and_run(key.strip_prefix(BASES)?)?;
        Some(BaseName { number, run }).filter(|name| name.key() == key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_keys_are_recognized() {
        let pack = PackName { folder: "days-16", number: 7, run: RunId(0xab) };
        assert_eq!(PackName::parse("packs/days-16/000000000007-00000000000000ab"), Some(pack));
        assert_eq!(PackName::parse("packs/days-16/7-ab"), None);
        assert_eq!(["points/000000000012", "points/12", "points/notes"].map(point_number), [Some(12), None, None]);
    }
}
