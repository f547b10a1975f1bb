//! Turns a point into an object and back. A large point is stored as its difference from a base, which is the content of
//! an earlier point in an object of its own.

use super::envelope::{Magic, seal, unseal, version_of};
use super::keys::{BaseName, RunId, point_key};
use super::point::Point;
use crate::error::{BackupError, Result};
use bytes::{Buf, BufMut, Bytes};
use std::io::{self, Read, Write};

const POINT_MAGIC: &Magic = b"POLLUXPT";
const BASE_MAGIC: &Magic = b"POLLUXBS";
/// The most JSON in a point. A partition takes about 400 bytes.
const JSON_BYTES_MAX: usize = 2 << 30;
/// The window of Zstandard has to reach back over a whole base.
const WINDOW_LOG_MAX: u32 = 31;
const WINDOW_LOG_MIN: u32 = 10;
/// A point of up to this size takes one block of a file system, so a base would save nothing.
const ALONE_BYTES_MAX: usize = 4000;
/// The number and the run of the base.
const BASE_NAME_BYTES: usize = 16;

pub(crate) struct Base {
    pub name: BaseName,
    json: Vec<u8>,
    stored_bytes: usize,
}

pub(crate) struct Encoded {
    pub point: Bytes,
    /// What the point needs, and the next one may use.
    pub base: Option<Base>,
    /// The object of `base` if that is new. It has to be stored first.
    pub new_base: Option<Bytes>,
}

/// `base` is that of the point before.
pub(crate) fn encode_point(point: &Point, base: Option<Base>) -> Result<Encoded> {
    let json = to_json(point, JSON_BYTES_MAX)?;
    let sealed = |base: Option<BaseName>, frame: &[u8]| {
        let mut content = Vec::with_capacity(BASE_NAME_BYTES + frame.len());
        content.put_u64(base.map_or(0, |name| name.number));
        content.put_u64(base.map_or(0, |name| name.run.0));
        content.put_slice(frame);
        Bytes::from(seal(POINT_MAGIC, &point_key(point.number), &content))
    };
    if let Some(base) = base {
        let difference = compress(&json, &base.json);
        // A base serves until its differences have cost about as much as a new one.
        let age = point.number.saturating_sub(base.name.number);
        if age.saturating_mul(difference.len() as u64) < base.stored_bytes as u64 {
            return Ok(Encoded { point: sealed(Some(base.name), &difference), base: Some(base), new_base: None });
        }
    }
    let alone = compress(&json, &[]);
    if alone.len() <= ALONE_BYTES_MAX {
        return Ok(Encoded { point: sealed(None, &alone), base: None, new_base: None });
    }
    let name = BaseName { number: point.number, run: point.run };
    let object = seal(BASE_MAGIC, &name.key(), &alone);
    Ok(Encoded {
        point: sealed(Some(name), &compress(&json, &json)),
        base: Some(Base { name, json, stored_bytes: object.len() }),
        new_base: Some(object.into()),
    })
}

/// `read` gets the key of the point's base, if it has one.
pub(crate) fn decode_point(
    number: u64,
    bytes: &[u8],
    read: impl FnOnce(&str) -> Result<Bytes>,
) -> Result<(Point, Option<Base>)> {
    let key = point_key(number);
    let mut content = unseal(POINT_MAGIC, &key, bytes)?;
    let mut base = None;
    if version_of(bytes) > 1 {
        if content.len() < BASE_NAME_BYTES {
            return Err(BackupError::damaged(&key, "it is cut short"));
        }
        let name = BaseName { number: content.get_u64(), run: RunId(content.get_u64()) };
        if name.number > 0 {
            let key = name.key();
            let object = read(&key)?;
            let json = inflate(&key, unseal(BASE_MAGIC, &key, &object)?, &[])?;
            base = Some(Base { name, json, stored_bytes: object.len() });
        }
    }
    let json = inflate(&key, content, base.as_ref().map(|base| base.json.as_slice()).unwrap_or_default())?;
    let point: Point = serde_json::from_slice(&json).map_err(|error| BackupError::damaged(&key, error))?;
    let has_offsets = point.partitions().all(|partition| (0..=partition.log.end).contains(&partition.start));
    if point.number != number || point.whole > Some(number) || !has_offsets {
        return Err(BackupError::damaged(&key, "its content contradicts itself"));
    }
    Ok((point, base))
}

fn to_json(point: &Point, bytes_max: usize) -> Result<Vec<u8>> {
    let json = serde_json::to_vec(point).expect("all keys of a point are texts or numbers");
    if json.len() > bytes_max {
        return Err(BackupError::Refused(format!(
            "the partitions, offsets and aborted transactions take {} bytes in a point, and a restore reads only \
             {bytes_max}; divide the topics among several backups with --topic and --exclude",
            json.len()
        )));
    }
    Ok(json)
}

/// A Zstandard frame that may refer to `prefix`.
fn compress(json: &[u8], prefix: &[u8]) -> Vec<u8> {
    let window_log = (json.len() + prefix.len()).next_power_of_two().ilog2();
    let attempt = || -> io::Result<Vec<u8>> {
        let mut encoder = zstd::Encoder::with_ref_prefix(Vec::new(), zstd::DEFAULT_COMPRESSION_LEVEL, prefix)?;
        if !prefix.is_empty() {
            encoder.long_distance_matching(true)?;
            encoder.window_log(window_log.clamp(WINDOW_LOG_MIN, WINDOW_LOG_MAX))?;
        }
        encoder.set_pledged_src_size(Some(json.len() as u64))?;
        encoder.write_all(json)?;
        encoder.finish()
    };
    attempt().expect("the parameters are valid, and writing to memory does not fail")
}

fn inflate(key: &str, frame: &[u8], prefix: &[u8]) -> Result<Vec<u8>> {
    let mut json = Vec::new();
    let read = zstd::Decoder::with_ref_prefix(frame, prefix).and_then(|mut decoder| {
        decoder.window_log_max(WINDOW_LOG_MAX)?;
        decoder.take(JSON_BYTES_MAX as u64 + 1).read_to_end(&mut json)
    });
    match read {
        Ok(..=JSON_BYTES_MAX) => Ok(json),
        Ok(_) => Err(BackupError::damaged(key, format!("it has more than {JSON_BYTES_MAX} bytes of JSON"))),
        Err(error) => Err(BackupError::damaged(key, error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::point::{Partition, Topic};
    use base::SortedMap;

    #[test]
    fn a_point_that_no_restore_could_read_is_refused() {
        let point = Point::default();
        let size = to_json(&point, JSON_BYTES_MAX).unwrap().len();
        assert!(to_json(&point, size).is_ok());
        assert!(matches!(to_json(&point, size - 1), Err(BackupError::Refused(text)) if text.contains("--exclude")));
    }

    #[test]
    fn a_point_of_many_topics_costs_what_has_changed() {
        let mut random = base::Random::from_seed(1);
        let mut point = Point::default();
        for copy in 0..3000 {
            let id = format!("{:x}{:x}", random.below(u64::MAX), random.below(u64::MAX));
            let partitions = vec![Partition { copy, ..Partition::default() }];
            point.topics.insert(format!("topic-{copy}"), Topic { id, partitions, ..Topic::default() });
        }
        let mut base = None;
        let mut objects = SortedMap::new();
        for number in 1..=4 {
            point.number = number;
            point.topics.get_mut("topic-1500").unwrap().partitions[0].log.end += 1;
            let encoded = encode_point(&point, base).unwrap();
            base = encoded.base;
            objects.extend(encoded.new_base.map(|object| (base.as_ref().unwrap().name.key(), object)));
            assert!(encoded.point.len() < 500, "{} bytes", encoded.point.len());
            let (read, _) = decode_point(number, &encoded.point, |key| Ok(objects[key].clone())).unwrap();
            assert_eq!(read.topics["topic-1500"].partitions[0].log.end, number as i64);
        }
        assert_eq!(objects.len(), 1);
        point.number = 10_000;
        assert!(encode_point(&point, base).unwrap().new_base.is_some());
    }
}
