//! Sizes in bytes, as people write them.

const UNITS: &str = "units are KiB, MiB, GiB, TiB and PiB, or kB, MB, GB, TB and PB for powers of ten";
/// The first letters of the units, from the first power on.
const PREFIXES: [char; 5] = ['k', 'm', 'g', 't', 'p'];

/// Reads a number of bytes, or a number with a unit in any case: `512MiB`, `1.5 gib`, `10Gi`, `10 GB`. A fraction of a
/// byte is dropped.
pub(crate) fn size(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let (number, unit) = (number.trim_end(), unit.to_ascii_lowercase());
    let power = (1..).zip(PREFIXES).find_map(|(power, prefix)| Some((power, unit.strip_prefix(prefix)?)));
    let factor: u128 = match power {
        None if unit.is_empty() || unit == "b" => 1,
        Some((power, "i" | "ib")) => 1024u128.pow(power),
        Some((power, "b")) => 1000u128.pow(power),
        // Java's options mean powers of two with such a unit, and Kubernetes means powers of ten.
        Some((_, "")) if !number.is_empty() => {
            let start = format!("{number}{}", unit.to_ascii_uppercase());
            return Err(format!(
                "{text} has two meanings; write {start}iB for a power of two, or {start}B for one of ten"
            ));
        }
        _ => return Err(format!("{text} is not a size; {UNITS}")),
    };
    let number = number.replace('_', "");
    let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
    let digits = format!("{whole}{fraction}");
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number || (factor == 1 && !fraction.is_empty()) {
        return Err(format!("{text} is not a size; write a number of bytes, or a number with a unit such as 1.5GiB"));
    }
    let bytes = || {
        let scale = 10u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        u64::try_from(digits.parse::<u128>().ok()?.checked_mul(factor)? / scale).ok()
    };
    bytes().ok_or_else(|| format!("{text} is too large"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_with_one_meaning_is_read() {
        for (text, bytes) in [
            (" 4096 ", 4096),
            ("7 B", 7),
            ("1_000", 1000),
            ("512MiB", 512 << 20),
            ("1.5GiB", 1_610_612_736),
            (".5 TiB", 1 << 39),
            ("1gib", 1 << 30),
            ("10Gi", 10 << 30),
            ("10 GB", 10_000_000_000),
            ("2.5kb", 2500),
            ("0.1KiB", 102),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn other_sizes_are_refused() {
        for bad in ["", "MiB", "G", "-1", "1.5", "1,5GiB", "1.2.3GiB", "1 000", "1Gbit", "1é", "99999999TiB"] {
            assert!(size(bad).is_err(), "{bad}");
        }
        assert!(size("10g").unwrap_err().contains("write 10GiB for a power of two, or 10GB"));
    }
}
