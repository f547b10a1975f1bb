//! Finds the points of a backup.

use crate::error::{BackupError, Result};
use crate::format::encoding::{Base, decode_point};
use crate::format::keys::{POINTS, point_key, point_number};
use crate::format::point::Point;
use crate::store::Store;

/// The points that the store had when they were listed.
pub(crate) struct Points<'a> {
    store: &'a Store,
    /// Ascending.
    pub numbers: Vec<u64>,
    /// When the last of them was written, by the clock of the store.
    pub written_ms: i64,
}

impl Points<'_> {
    pub fn list(store: &Store) -> Result<Points<'_>> {
        let objects = store.list(POINTS)?;
        let mut found: Vec<_> = objects.iter().filter_map(|it| Some((point_number(&it.key)?, it.modified))).collect();
        found.sort_unstable();
        let written_ms = found.last().map_or(0, |(_, modified)| *modified);
        Ok(Points { store, numbers: found.into_iter().map(|(number, _)| number).collect(), written_ms })
    }

    pub fn read(&self, number: u64) -> Result<Point> {
        Ok(self.read_with_base(number)?.0)
    }

    pub fn read_with_base(&self, number: u64) -> Result<(Point, Option<Base>)> {
        decode_point(number, &self.store.read(&point_key(number), None)?, |key| self.store.read(key, None))
    }

    /// The restore point with this number, or else the newest.
    pub fn chosen(&self, number: Option<u64>) -> Result<Point> {
        let Some(number) = number else { return self.newest() };
        let point = self.numbers.contains(&number).then(|| self.read(number)).transpose()?;
        point.filter(Point::is_whole).ok_or_else(|| {
            let location = &self.store.location;
            BackupError::Refused(format!("{location} has no restore point {number}; see `pollux backup list`"))
        })
    }

    pub fn newest(&self) -> Result<Point> {
        let last = self.numbers.last().map(|number| self.read(*number)).transpose()?;
        last.map(|last| self.whole_of(last)).transpose()?.flatten().ok_or_else(|| {
            let advice = "check the location, or make one with `pollux backup run`";
            BackupError::Refused(format!("{} has no restore point; {advice}", self.store.location))
        })
    }

    /// The newest restore point that is not after this time. A damaged point counts as absent.
    pub fn at(&self, time_ms: i64) -> Result<Option<Point>> {
        let mut candidates = &self.numbers[..];
        let mut found = None;
        while !candidates.is_empty() {
            let middle = candidates.len() / 2;
            match self.last_readable(&candidates[..=middle])? {
                Some((index, point)) if point.time_ms > time_ms => candidates = &candidates[..index],
                early => {
                    found = early.map(|(_, point)| point).or(found);
                    candidates = &candidates[middle + 1..];
                }
            }
        }
        match found.map(|point| self.whole_of(point)) {
            Some(Err(BackupError::Damaged { .. })) | None => Ok(None),
            Some(whole) => whole,
        }
    }

    /// The last of these points that is not damaged, and its index.
    pub fn last_readable(&self, numbers: &[u64]) -> Result<Option<(usize, Point)>> {
        for (index, number) in numbers.iter().enumerate().rev() {
            match self.read(*number) {
                Err(BackupError::Damaged { .. }) => {}
                point => return Ok(Some((index, point?))),
            }
        }
        Ok(None)
    }

    fn whole_of(&self, point: Point) -> Result<Option<Point>> {
        if point.is_whole() { Ok(Some(point)) } else { point.whole.map(|number| self.read(number)).transpose() }
    }
}
