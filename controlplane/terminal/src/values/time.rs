//! Times and durations. A time is a number of milliseconds since 1970, as in a record.

use client::parse_duration;
use jiff::civil::{DateTime, Time};
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};

/// Reads a time. Without a zone, it is a local time.
pub fn parse_time(text: &str) -> Option<i64> {
    time_at(text, &ZonedDateTime::now())
}

/// As `parse_time`, but a time of day that is still to come today is that of yesterday.
pub fn parse_past_time(text: &str) -> Option<i64> {
    past_time_at(text, &ZonedDateTime::now())
}

fn past_time_at(text: &str, now: &ZonedDateTime) -> Option<i64> {
    let time = time_at(text, now)?;
    let is_time_of_day = text.contains(':') && !text.contains(['-', '[']) && text.parse::<Time>().is_ok();
    if is_time_of_day && time > now.timestamp().as_millisecond() {
        return time_at(text, &now.yesterday().ok()?);
    }
    Some(time)
}

/// For a user elsewhere, whose local time is so many minutes ahead of UTC.
pub fn parse_time_at_offset(text: &str, utc_offset_minutes: i16) -> Option<i64> {
    let zone = TimeZone::fixed(Offset::from_seconds(i32::from(utc_offset_minutes) * 60).ok()?);
    time_at(text, &Timestamp::now().to_zoned_datetime(zone))
}

fn time_at(text: &str, now: &ZonedDateTime) -> Option<i64> {
    let local = |time: DateTime| now.time_zone().to_timestamp(time).ok();
    let time = if text == "now" {
        now.timestamp()
    } else if let Some(millis) = text.strip_prefix('@') {
        Timestamp::from_millisecond(millis.parse().ok()?).ok()?
    } else if let Some(age) = text.strip_suffix("ago") {
        now.timestamp().checked_sub(parse_duration(age.trim_end()).ok()?).ok()?
    } else if let Ok(time) = text.parse::<Timestamp>() {
        time
    } else if text.contains('[') {
        text.parse::<ZonedDateTime>().ok()?.timestamp()
    } else if text.contains('-') {
        local(text.parse().ok()?)?
    } else if text.contains(':') && !text.contains('+') {
        local(now.date().to_datetime(text.parse::<Time>().ok()?))?
    } else {
        return None;
    };
    // In a request, a negative time would mean the start or the end of a partition.
    Some(time.as_millisecond()).filter(|millis| *millis >= 0)
}

/// RFC 3339 in UTC, such as `2026-05-01T14:30:00.000Z`. A time outside the calendar stays a number.
pub fn format_time(millis: i64) -> String {
    Timestamp::from_millisecond(millis).map_or_else(|_| format!("@{millis}"), |time| format!("{time:.3}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn times_are_absolute_local_or_relative() {
        let now: ZonedDateTime = "2026-05-01T12:00+02:00[+02:00]".parse().unwrap();
        for (text, expected) in [
            ("now", "2026-05-01T10:00:00.000Z"),
            ("1h30m ago", "2026-05-01T08:30:00.000Z"),
            ("2 days ago", "2026-04-29T10:00:00.000Z"),
            ("09:15", "2026-05-01T07:15:00.000Z"),
            ("2026-03-02", "2026-03-01T22:00:00.000Z"),
            ("2026-03-02 08:00", "2026-03-02T06:00:00.000Z"),
            ("2026-03-02T08:00:00.25-01:00", "2026-03-02T09:00:00.250Z"),
            ("@1500", "1970-01-01T00:00:01.500Z"),
        ] {
            assert_eq!(time_at(text, &now).map(format_time).as_deref(), Some(expected), "{text}");
        }
        for text in ["", "ago", "10m", "12", "@-1", "1969-01-01", "2026-02-30", "09:15+05:00", "9999999d ago"] {
            assert_eq!(time_at(text, &now), None, "{text}");
        }
        assert_eq!(format_time(i64::MAX), "@9223372036854775807");
    }

    #[test]
    fn a_past_time_of_day_may_be_that_of_yesterday() {
        let now: ZonedDateTime = "2026-05-01T00:10+02:00[+02:00]".parse().unwrap();
        for (text, expected) in [
            ("23:50", "2026-04-30T21:50:00.000Z"),
            ("00:10", "2026-04-30T22:10:00.000Z"),
            ("2026-05-01 23:50", "2026-05-01T21:50:00.000Z"),
        ] {
            assert_eq!(past_time_at(text, &now).map(format_time).as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn a_duration_needs_a_unit_of_fixed_length() {
        for (text, millis) in [("0", 0), ("250ms", 250), ("1m30s", 90_000), ("1d12h", 129_600_000)] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)));
        }
        assert!(["", "5", "-5s", "1 month"].iter().all(|text| parse_duration(text).is_err()));
    }
}
