//! Sizes in bytes.

/// Reads a size such as `1000`, `64KiB` or `5 MB`.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let (number, unit) = text.split_at(text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len()));
    let power = |units: [&str; 5]| units.iter().position(|it| it.eq_ignore_ascii_case(unit.trim()));
    let binary = power(["", "KiB", "MiB", "GiB", "TiB"]).map(|power| 1024u64.pow(power as u32));
    let decimal = power(["B", "kB", "MB", "GB", "TB"]).map(|power| 1000u64.pow(power as u32));
    let bytes = binary.or(decimal).and_then(|factor| factor.checked_mul(number.parse().ok()?));
    bytes.ok_or_else(|| "write a size such as 1000, 64KiB or 5MB".to_owned())
}

/// For example `512B` or `1.50MiB`. It has no space, so it is one column of a table.
pub fn format_size(bytes: u64) -> String {
    indicatif::BinaryBytes(bytes).to_string().replace(' ', "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_binary_or_decimal_units() {
        assert_eq!(["7", "64KiB", "5 mb"].map(parse_size), [Ok(7), Ok(65_536), Ok(5_000_000)]);
        assert!(["", "-1", "KiB", "1x", "99999999TiB"].iter().all(|text| parse_size(text).is_err()));
        assert_eq!([512, 3 << 19].map(format_size), ["512B", "1.50MiB"]);
    }
}
