//! Keys and values of the records to send.

use crate::error::PerfError;
use base::{FileError, Random};
use std::io::Write;
use std::path::Path;
use std::str::FromStr;

/// Letters that values without compression are cut from. Nobody looks at them, so they need not be new each time.
const LETTERS: usize = 1 << 20;

/// A size, or a range from which each size is chosen: `1024` or `100-2000`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SizeRange {
    pub(crate) min: usize,
    pub(crate) max: usize,
}

impl FromStr for SizeRange {
    type Err = String;

    fn from_str(text: &str) -> Result<SizeRange, String> {
        let number = |text: &str| text.parse::<usize>().map_err(|error| error.to_string());
        let (min, max) = text.split_once('-').unwrap_or((text, text));
        let (min, max) = (number(min)?, number(max)?);
        if min > max {
            return Err("the smaller size comes first".to_owned());
        }
        Ok(SizeRange { min, max })
    }
}

/// Where the values come from.
#[derive(Debug)]
pub(crate) enum Payload {
    /// Random letters. `fresh` ones are new for each record, because repeated ones would compress too well.
    Letters { sizes: SizeRange, letters: Vec<u8>, fresh: bool },
    /// One of these.
    Lines(Vec<Vec<u8>>),
    /// The number of the record.
    Number(Vec<u8>),
}

impl Payload {
    pub fn letters(sizes: SizeRange, fresh: bool, random: &mut Random) -> Payload {
        let mut letters = vec![0; if fresh { sizes.max } else { LETTERS.max(sizes.max) * 2 }];
        fill_with_letters(&mut letters, random);
        Payload::Letters { sizes, letters, fresh }
    }

    /// Reads values from a file.
    pub fn lines(path: &Path, delimiter: &str) -> Result<Payload, PerfError> {
        let text = std::fs::read_to_string(path).map_err(FileError::on("reading the payloads in", path))?;
        let delimiter = delimiter.replace("\\n", "\n").replace("\\t", "\t");
        let text = text.strip_suffix(&delimiter).unwrap_or(&text);
        if text.is_empty() || delimiter.is_empty() {
            return Err(PerfError::Usage(format!("{} has no payloads, or the delimiter is empty", path.display())));
        }
        Ok(Payload::Lines(text.split(&delimiter).map(|line| line.as_bytes().to_vec()).collect()))
    }

    pub fn size_max(&self) -> usize {
        match self {
            Payload::Letters { sizes, .. } => sizes.max,
            Payload::Lines(lines) => lines.iter().map(Vec::len).max().unwrap_or(0),
            Payload::Number(_) => 20,
        }
    }

    /// The value of the record with this number.
    pub fn next(&mut self, number: u64, random: &mut Random) -> &[u8] {
        match self {
            Payload::Letters { sizes, letters, fresh } => {
                let size = sizes.min + below(random, sizes.max - sizes.min + 1);
                if *fresh {
                    fill_with_letters(&mut letters[..size], random);
                    return &letters[..size];
                }
                let start = below(random, letters.len() - size + 1);
                &letters[start..start + size]
            }
            Payload::Lines(lines) => &lines[below(random, lines.len())],
            Payload::Number(digits) => write_number(number, digits),
        }
    }
}

fn below(random: &mut Random, bound: usize) -> usize {
    if bound == 1 { 0 } else { random.below(bound as u64) as usize }
}

/// Kafka's tool sends letters from A to Z.
pub(crate) fn fill_with_letters(bytes: &mut [u8], random: &mut Random) {
    random.fill(bytes);
    for byte in bytes {
        *byte = b'A' + ((u16::from(*byte) * 26) >> 8) as u8;
    }
}

fn write_number(number: u64, digits: &mut Vec<u8>) -> &[u8] {
    digits.clear();
    write!(digits, "{number}").expect("writing to memory does not fail");
    digits
}

/// How keys are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum KeyDistribution {
    /// No keys
    None,
    /// 0, 1, 2 and so on, and then from 0 again
    Range,
    /// At random
    Random,
}

/// The keys are numbers below `range`, as text.
#[derive(Debug)]
pub(crate) struct Keys {
    pub distribution: KeyDistribution,
    pub range: u64,
    pub digits: Vec<u8>,
}

impl Keys {
    pub fn next(&mut self, number: u64, random: &mut Random) -> Option<&[u8]> {
        let key = match self.distribution {
            KeyDistribution::None => return None,
            KeyDistribution::Range => number % self.range,
            KeyDistribution::Random => random.below(self.range),
        };
        Some(write_number(key, &mut self.digits))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_sizes_of_the_range_and_letters() {
        let mut random = Random::from_seed(1);
        for fresh in [false, true] {
            let mut payload = Payload::letters("10-20".parse().expect("a range"), fresh, &mut random);
            let mut seen = [0; 21];
            for number in 0..1000 {
                let value = payload.next(number, &mut random);
                assert!(value.iter().all(u8::is_ascii_uppercase));
                seen[value.len()] += 1;
            }
            assert!(seen[10..].iter().all(|count| *count > 40), "{seen:?}");
        }
        assert!("20-10".parse::<SizeRange>().is_err());
        assert!("ten".parse::<SizeRange>().is_err());
    }

    #[test]
    fn keys_are_numbers_below_their_range() {
        let mut random = Random::from_seed(1);
        let mut keys = |distribution| {
            let mut keys = Keys { distribution, range: 3, digits: Vec::new() };
            (0..5).map(|n| keys.next(n, &mut random).map(|key| key.to_vec())).collect::<Vec<_>>()
        };
        assert_eq!(keys(KeyDistribution::None), [const { None }; 5]);
        let expected = [b"0", b"1", b"2", b"0", b"1"].map(|key| Some(key.to_vec()));
        assert_eq!(keys(KeyDistribution::Range), expected);
        assert!(keys(KeyDistribution::Random).iter().flatten().all(|key| [b"0", b"1", b"2"].contains(&&[key[0]])));
    }
}
