//! The values of `share.auto.offset.reset`.

use std::time::Duration;

/// Where a share partition begins that has no start offset yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareOffsetReset {
    Latest,
    Earliest,
    /// At the first record that is at most this old.
    ByDuration(Duration),
}

impl ShareOffsetReset {
    pub(crate) fn parse(text: &str) -> Option<ShareOffsetReset> {
        if text.eq_ignore_ascii_case("earliest") {
            Some(ShareOffsetReset::Earliest)
        } else if text.eq_ignore_ascii_case("latest") {
            Some(ShareOffsetReset::Latest)
        } else {
            parse_duration(text.strip_prefix("by_duration:")?).map(ShareOffsetReset::ByDuration)
        }
    }
}

/// An ISO 8601 duration that is not negative, as Java's `Duration.parse` reads it: days, hours, minutes, seconds.
fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.strip_prefix('+').unwrap_or(text).to_ascii_uppercase();
    let rest = text.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (days, mut time) = rest.split_once('T').unwrap_or((rest, ""));
    let days = if days.is_empty() { 0 } else { number(days.strip_suffix('D')?)? };
    let mut total = Duration::from_secs(days).saturating_mul(86_400);
    for (unit, seconds) in [('H', 3600), ('M', 60), ('S', 1)] {
        let Some((amount, rest)) = time.split_once(unit) else { continue };
        let parts = amount.split_once('.').filter(|(_, fraction)| unit == 'S' && fraction.len() <= 9);
        let (whole, fraction) = parts.unwrap_or((amount, ""));
        total = total.saturating_add(Duration::from_secs(number(whole)?).saturating_mul(seconds));
        total = total.saturating_add(Duration::from_nanos(number(&format!("{fraction:0<9}"))?));
        time = rest;
    }
    time.is_empty().then_some(total)
}

fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|_| text.len() <= 18 && text.bytes().all(|byte| byte.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_the_sum_of_its_parts() {
        assert_eq!(parse_duration("P2DT3H4M5.25S"), Some(Duration::from_millis(183_845_250)));
        assert_eq!(parse_duration("pt1.s"), Some(Duration::from_secs(1)));
        assert_eq!(parse_duration("P999999999999999999D"), Some(Duration::MAX));
        for text in ["P", "PT", "P1DT", "PT1.5H", "PT1S1H", "-PT1S", "PT+1S", "P1"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
