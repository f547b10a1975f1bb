//! Formats times as `java.text.SimpleDateFormat` does, in UTC.

use base::WallMillis;
use std::str::FromStr;

/// A format such as `yyyy-MM-dd HH:mm:ss:SSS`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DateFormat(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    /// A letter of the format, and how often it is repeated.
    Field(char, usize),
}

const FIELDS: &str = "yMdHmsS";

impl FromStr for DateFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<DateFormat, String> {
        let (mut parts, mut is_quoted): (Vec<Part>, bool) = (Vec::new(), false);
        for c in text.chars() {
            match (c, parts.last_mut()) {
                ('\'', _) => is_quoted = !is_quoted,
                (c, Some(Part::Field(last, count))) if !is_quoted && *last == c => *count += 1,
                (c, _) if !is_quoted && FIELDS.contains(c) => parts.push(Part::Field(c, 1)),
                (c, _) if !is_quoted && c.is_ascii_alphabetic() => {
                    return Err(format!("the letter {c} is not supported: use {FIELDS}, and quotes around text"));
                }
                (c, Some(Part::Text(text))) => text.push(c),
                (c, _) => parts.push(Part::Text(c.to_string())),
            }
        }
        Ok(DateFormat(parts))
    }
}

impl DateFormat {
    pub(crate) fn format(&self, time: WallMillis) -> String {
        let (days, millis) = (time.0.div_euclid(86_400_000), time.0.rem_euclid(86_400_000));
        let (year, month, day) = date(days);
        let mut out = String::new();
        for part in &self.0 {
            let (letter, width) = match part {
                Part::Text(text) => {
                    out += text;
                    continue;
                }
                Part::Field(letter, width) => (*letter, *width),
            };
            let number = match letter {
                'y' if width == 2 => year % 100,
                'y' => year,
                'M' => month,
                'd' => day,
                'H' => millis / 3_600_000,
                'm' => millis / 60_000 % 60,
                's' => millis / 1000 % 60,
                _ => millis % 1000,
            };
            out += &format!("{number:0width$}");
        }
        out
    }
}

/// Year, month and day of a day since 1970-01-01. A year begins in March here, so that a leap day is its last one.
fn date(days: i64) -> (i64, i64, i64) {
    const ERA: i64 = 146_097;
    let days = days + 719_468;
    let (era, day) = (days.div_euclid(ERA), days.rem_euclid(ERA));
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let (year, day) = (era * 400 + year, day - (153 * month + 2) / 5 + 1);
    if month < 10 { (year, month + 3, day) } else { (year + 1, month - 9, day) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_formatted_as_java_does() {
        let format = |format: &str, time| format.parse::<DateFormat>().expect("a format").format(WallMillis(time));
        let kafka = "yyyy-MM-dd HH:mm:ss:SSS";
        assert_eq!(format(kafka, 1_797_869_656_648), "2026-12-21 16:14:16:648");
        assert_eq!(format(kafka, 951_782_400_000), "2000-02-29 00:00:00:000");
        assert_eq!(format(kafka, 0), "1970-01-01 00:00:00:000");
        assert_eq!(format("d.M.yy 'at' H", 1_797_869_656_648), "21.12.26 at 16");
        assert!("yyyy EEE".parse::<DateFormat>().is_err());
    }
}
