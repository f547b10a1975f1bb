//! A place in a partition, as users type it.

use super::time::{format_time, parse_time};
use client::SeekPosition;

/// For the help of each command that takes a position.
pub const POSITION_HELP: &str = "\
A POSITION is one of:
  start, end         the oldest record, or the place after the newest
  42                 an offset
  start+10, end-10   so many offsets from the start or the end
  a time             the first record from then on: '10m ago', 14:30, 2026-05-01,
                     2026-05-01T14:30:00Z or @MILLISECONDS (local unless it has a zone)";

pub fn parse_past_position(text: &str) -> Result<SeekPosition, String> {
    refuse_future(parse_position(text)?)
}

/// For actions that delete or skip records. A mistyped time in the future would stand for the end.
pub fn refuse_future(position: SeekPosition) -> Result<SeekPosition, String> {
    match position {
        SeekPosition::Time(time) if time > jiff::Timestamp::now().as_millisecond() => {
            Err(format!("{} is in the future; write an earlier date, or `end` for all records", format_time(time)))
        }
        position => Ok(position),
    }
}

pub fn parse_position(text: &str) -> Result<SeekPosition, String> {
    // A sign is refused: the user may mean a distance, and not an offset.
    let number_after = |prefix: &str| text.strip_prefix(prefix).filter(|it| !it.starts_with(['+', '-']))?.parse().ok();
    let position = match text {
        "start" | "earliest" | "beginning" => Some(SeekPosition::Start),
        "end" | "latest" => Some(SeekPosition::End),
        _ => (number_after("").map(SeekPosition::Offset))
            .or_else(|| number_after("start+").map(SeekPosition::AfterStart))
            .or_else(|| number_after("end-").map(SeekPosition::BeforeEnd))
            .or_else(|| parse_time(text).map(SeekPosition::Time)),
    };
    position.ok_or_else(|| {
        "write start, end, an offset, start+N, end-N, or a time such as '10m ago' or 2026-05-01T14:30:00Z".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_number_is_always_an_offset() {
        assert_eq!(parse_position("20260501"), Ok(SeekPosition::Offset(20_260_501)));
        assert_eq!(parse_position("@20260501"), Ok(SeekPosition::Time(20_260_501)));
        assert_eq!(parse_position("end-10"), Ok(SeekPosition::BeforeEnd(10)));
        assert_eq!(parse_position("start+3"), Ok(SeekPosition::AfterStart(3)));
        for text in ["", "-1", "+1", "end+1", "end--1", "9223372036854775808", "soon"] {
            assert!(parse_position(text).is_err(), "{text}");
        }
    }
}
