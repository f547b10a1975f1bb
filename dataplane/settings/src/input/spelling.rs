//! Finds the name that a user has probably meant.

/// A name may have one wrong character in three, up to this many.
const EDITS_MAX: usize = 4;
/// Nobody types a longer name, and the comparison takes quadratic time.
const NAME_BYTES_MAX: usize = 255;

/// `None` if the name is known, or if no known one is close. Case and the choice of separators count as no mistake.
pub fn nearest_name<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let edits_max = (name.chars().count() / 3).min(EDITS_MAX);
    let plain = |name: &str| name.to_lowercase().replace(['_', '-'], ".");
    let typed = plain(name);
    let candidates = known.into_iter().filter(|known| known.len().abs_diff(name.len()) <= EDITS_MAX);
    let rank = |known: &'a str| (strsim::osa_distance(&typed, &plain(known)), known != name, known);
    let (edits, differs, nearest) = candidates.map(rank).min()?;
    (differs && edits <= edits_max).then_some(nearest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_close_name_is_suggested() {
        let known = ["a", "logs", "orders", "Orders", "orders-eu", "page.views"];
        for (typed, meant) in [
            ("ordres", Some("Orders")),
            ("log", Some("logs")),
            ("orders_ue", Some("orders-eu")),
            ("PAGE_VIEWS", Some("page.views")),
            ("orders", None),
            ("b", None),
            ("payments", None),
            ("", None),
        ] {
            assert_eq!(nearest_name(typed, known), meant, "{typed}");
        }
        let long = "x".repeat(30_000);
        assert_eq!(nearest_name(&long[1..], [long.as_str()]), None);
    }
}
