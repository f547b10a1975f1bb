//! Sets of ASCII characters, and the ASCII part of each class that RE2/J knows by name.

use regex_syntax::hir::{ClassBytes, ClassBytesRange};
use std::ops::{BitOr, RangeInclusive};

const LAST_ASCII: u32 = 0x7f;
const CASE_DISTANCE: u8 = b'a' - b'A';
/// The Kelvin sign and the long s are other cases of ASCII letters.
const OTHER_CASES: [(u32, u8); 2] = [(0x212a, b'k'), (0x17f, b's')];

/// The categories and scripts of Unicode 6.0 that have no ASCII character, sorted.
#[rustfmt::skip]
const CLASSES_BEYOND_ASCII: &[&str] = &[
    "Arabic", "Armenian", "Avestan", "Balinese", "Bamum", "Batak", "Bengali", "Bopomofo", "Brahmi", "Braille",
    "Buginese", "Buhid", "Canadian_Aboriginal", "Carian", "Cf", "Cham", "Cherokee", "Co", "Coptic", "Cs", "Cuneiform",
    "Cypriot", "Cyrillic", "Deseret", "Devanagari", "Egyptian_Hieroglyphs", "Ethiopic", "Georgian", "Glagolitic",
    "Gothic", "Greek", "Gujarati", "Gurmukhi", "Han", "Hangul", "Hanunoo", "Hebrew", "Hiragana", "Imperial_Aramaic",
    "Inherited", "Inscriptional_Pahlavi", "Inscriptional_Parthian", "Javanese", "Kaithi", "Kannada", "Katakana",
    "Kayah_Li", "Kharoshthi", "Khmer", "Lao", "Lepcha", "Limbu", "Linear_B", "Lisu", "Lm", "Lo", "Lt", "Lycian",
    "Lydian", "M", "Malayalam", "Mandaic", "Mc", "Me", "Meetei_Mayek", "Mn", "Mongolian", "Myanmar", "New_Tai_Lue",
    "Nko", "Nl", "No", "Ogham", "Ol_Chiki", "Old_Italic", "Old_Persian", "Old_South_Arabian", "Old_Turkic", "Oriya",
    "Osmanya", "Pf", "Phags_Pa", "Phoenician", "Pi", "Rejang", "Runic", "Samaritan", "Saurashtra", "Shavian", "Sinhala",
    "So", "Sundanese", "Syloti_Nagri", "Syriac", "Tagalog", "Tagbanwa", "Tai_Le", "Tai_Tham", "Tai_Viet", "Tamil",
    "Telugu", "Thaana", "Thai", "Tibetan", "Tifinagh", "Ugaritic", "Unknown", "Vai", "Yi", "Zl", "Zp",
];

/// One bit for each character.
#[derive(Clone, Copy, Default)]
pub(super) struct AsciiSet(u128);

impl AsciiSet {
    pub const ALL: AsciiSet = AsciiSet(u128::MAX);
    pub const ALL_BUT_NEWLINE: AsciiSet = AsciiSet(!(1 << b'\n'));
    const UPPER: AsciiSet = AsciiSet::between(b'A' as u32, b'Z' as u32);

    /// The ASCII characters that match a range of code points.
    pub fn of_range(range: RangeInclusive<u32>, ignores_case: bool) -> AsciiSet {
        let mut set = AsciiSet::between(*range.start(), *range.end());
        for (other_case, letter) in OTHER_CASES {
            set.0 |= u128::from(ignores_case && range.contains(&other_case)) << letter;
        }
        set.in_both_cases_if(ignores_case)
    }

    /// A class such as `\d`.
    pub fn of_perl_class(letter: char) -> Option<AsciiSet> {
        match letter {
            'd' => AsciiSet::of_posix_class("digit", false),
            'w' => AsciiSet::of_posix_class("word", false),
            's' => Some(AsciiSet::listed("\t\n\x0c\r ")),
            _ => None,
        }
    }

    /// A class such as `[:digit:]`.
    pub fn of_posix_class(name: &str, ignores_case: bool) -> Option<AsciiSet> {
        Some(AsciiSet::listed(match name {
            "alnum" => "0-9A-Za-z",
            "alpha" => "A-Za-z",
            "ascii" => "\0-\x7f",
            "blank" => "\t ",
            "cntrl" => "\0-\x1f\x7f",
            "digit" => "0-9",
            "graph" => "!-~",
            "lower" | "upper" if ignores_case => "A-Za-z",
            "lower" => "a-z",
            "print" => " -~",
            "punct" => "!-/:-@[-`{-~",
            "space" => "\t-\r ",
            "upper" => "A-Z",
            "word" => "0-9A-Za-z_",
            "xdigit" => "0-9A-Fa-f",
            _ => return None,
        }))
    }

    /// A class such as `\p{Nd}`.
    pub fn of_unicode_class(name: &str, ignores_case: bool) -> Option<AsciiSet> {
        Some(AsciiSet::listed(match name {
            "Any" => "\0-\x7f",
            "C" | "Cc" => "\0-\x1f\x7f",
            "Common" => "\0-@[-`{-\x7f",
            "L" | "Latin" => "A-Za-z",
            // RE2/J's table of the other cases has only these two ASCII letters.
            "Ll" if ignores_case => "a-zKS",
            "Ll" => "a-z",
            "Lu" if ignores_case => "A-Za-z",
            "Lu" => "A-Z",
            "N" | "Nd" => "0-9",
            "P" => "!-#%-*,-/:;?@[-]_{}",
            "Pc" => "_",
            "Pd" => "-",
            "Pe" => ")]}",
            "Po" => "!-#%-'*,./:;?@\\",
            "Ps" => "([{",
            "S" => "$+<=>^`|~",
            "Sc" => "$",
            "Sk" => "^`",
            "Sm" => "+<=>|~",
            "Z" | "Zs" => " ",
            _ if CLASSES_BEYOND_ASCII.binary_search(&name).is_ok() => "",
            _ => return None,
        }))
    }

    fn in_both_cases_if(self, ignores_case: bool) -> AsciiSet {
        let upper = (self.0 | self.0 >> CASE_DISTANCE) & AsciiSet::UPPER.0;
        if ignores_case { AsciiSet(self.0 | upper | upper << CASE_DISTANCE) } else { self }
    }

    pub fn negated_if(self, is_negated: bool) -> AsciiSet {
        if is_negated { AsciiSet(!self.0) } else { self }
    }

    pub fn to_class(mut self) -> ClassBytes {
        let mut ranges = Vec::new();
        while self.0 != 0 {
            let first = self.0.trailing_zeros();
            let last = first + (self.0 >> first).trailing_ones() - 1;
            ranges.push(ClassBytesRange::new(first as u8, last as u8));
            self.0 &= !AsciiSet::between(first, last).0;
        }
        ClassBytes::new(ranges)
    }

    const fn between(first: u32, last: u32) -> AsciiSet {
        AsciiSet(u128::MAX.unbounded_shl(first) & u128::MAX >> LAST_ASCII.saturating_sub(last))
    }

    /// Reads a list of characters and of ranges such as `a-z`.
    fn listed(list: &str) -> AsciiSet {
        let mut set = AsciiSet::default();
        let mut list = list.as_bytes();
        while let [first, b'-', last, rest @ ..] | [first @ last, rest @ ..] = list {
            set = set | AsciiSet::between(u32::from(*first), u32::from(*last));
            list = rest;
        }
        set
    }
}

impl BitOr for AsciiSet {
    type Output = AsciiSet;

    fn bitor(self, other: AsciiSet) -> AsciiSet {
        AsciiSet(self.0 | other.0)
    }
}
