//! Topic patterns. RE2/J 1.8 gives the results in both tables.

use super::expression::{DEPTH_MAX, ELEMENTS_MAX};
use super::parser::TEXT_BYTES_MAX;
use super::topic_pattern::TopicPattern;
use base::Random;

/// A pattern, a name that it matches, and a name that it does not match.
const ACCEPTED: &[(&str, &str, &str)] = &[
    ("", "", "a"),
    ("a|ab", "ab", "abc"),
    (r"orders\..*?", "orders.eu", "my-orders.eu"),
    ("^a+$|b^c", "aa", "bc"),
    (r"(?msU)\A^a.$\z", "ab", "a"),
    (r".\b.\B.", "-ab", "aab"),
    ("a{2}b{1,2}c{2,}d{0}", "aabccc", "aabbbcc"),
    ("a{0,1000}", "aaa", "b"),
    ("a{|b", "b", "a"),
    ("a{,2}", "a{,2}", "a"),
    ("a{01}", "a{01}", "a"),
    ("a{2}(?i)*", "aaaa", "aaa"),
    ("^*a", "a", "b"),
    ("[a&&b]", "a", "c"),
    ("[[]", "[", "a"),
    ("[]a]", "a", "b"),
    ("[^]a]", "b", "a"),
    ("[a-c-e-]+", "b-e", "d"),
    (r"[\d-z]+", "1-z", "a"),
    ("[[:alpha:]][[:^digit:]]", "a-", "a1"),
    ("[[:a]", "a", "b"),
    (r"\d\D\w\W\S\s?", "1a_-.", "1a__."),
    (r"\pL\p{Lu}\PN\p{^L}\P{^Nd}\p{Pd}", "aBc11-", "abc11-"),
    (r"\p{Greek}*\P{Han}", "a", "aa"),
    (r"[^\x00-\x{10FFFF}]|é|a", "a", "e"),
    (r"\141\55\0601\x62\x{0063}\_", "a-01bc_", "a"),
    (r"\Qa.b\E+\Q.", "a.bb.", "axb."),
    ("(?P<n>a)(?<1>b)(?:c)(?)()", "abc", "ab"),
    ("(a(?i)b|c)d", "Cd", "CD"),
    ("(?i)a(?-i:b)c", "AbC", "ABC"),
    ("(?i)[^a]", "B", "A"),
    ("(?i)[[:^lower:]]", "1", "A"),
    (r"(?i)\x{212a}\x{17f}", "kS", "ka"),
    (r"(?i)\p{Lu}\p{Ll}", "aK", "aB"),
];

/// A description, and patterns that get it.
const REFUSED: &[(&str, &[&str])] = &[
    ("missing closing )", &["(", "(a|(b)", "(?i:"]),
    ("regexp/syntax: internal error", &[")", "a|b)"]),
    ("missing closing ]", &["[", "[]", "[^]", "[a-"]),
    ("missing argument to repetition operator", &["*", "a|+", "(*)", "{2}", "(?i)?"]),
    ("invalid nested repetition operator", &["a**", "a++", "a???", "a{2}{3}", "a{*"]),
    ("invalid repeat count", &["a{1001}", "a{1001,}", "a{2,1}", "a{1,99999999999}"]),
    ("invalid or unsupported Perl syntax", &["(?x)a", "(?=a)", "(?!a)", "(?-)", "(?i", "(?P=n)", "(?-i-s)"]),
    ("invalid named capture", &["(?<=a)", "(?P<>a)", "(?<a-b>c)"]),
    ("duplicate capture group name", &["(?P<n>a)(?<n>b)"]),
    ("invalid escape sequence", &[r"\1", r"\8", r"\Z", r"\C", r"\E", r"\x6", r"\x{}", r"\x{110000}", r"[\b]"]),
    ("invalid character class range", &["[b-a]", "[[:name:]]", "[[:]]", r"\p", r"\p{L", r"\p{Alpha}"]),
    ("trailing backslash at end of expression", &[r"a\", r"[\"]),
];

fn compiled(text: &str) -> TopicPattern {
    assert_eq!(TopicPattern::check(text), Ok(()), "{text}");
    TopicPattern::compile(text).unwrap_or_else(|| panic!("{text}"))
}

fn assert_exceeds(text: &str, limit: impl ToString) {
    let description = TopicPattern::check(text).unwrap_err();
    assert!(description.contains(&limit.to_string()), "{description}");
}

#[test]
fn a_pattern_matches_the_names_that_it_matches_in_kafka() {
    for (text, matching, other) in ACCEPTED {
        let mut pattern = compiled(text);
        assert!(pattern.matches(matching).unwrap(), "{text} {matching}");
        assert!(!pattern.matches(other).unwrap(), "{text} {other}");
    }
}

#[test]
fn a_mistake_gets_the_description_that_kafka_gives() {
    for &(description, texts) in REFUSED {
        for text in texts {
            assert_eq!(TopicPattern::check(text), Err(description.into()), "{text}");
            assert!(TopicPattern::compile(text).is_none(), "{text}");
        }
    }
}

#[test]
fn a_list_of_topics_may_fill_the_whole_string() {
    let mut text: String = (0..3000).map(|number| format!("topic.{number}|")).collect();
    text += &"x".repeat(TEXT_BYTES_MAX - text.len());
    let mut pattern = compiled(&text);
    for number in (0..4000).step_by(7) {
        assert_eq!(pattern.matches(&format!("topic.{number}")).unwrap(), number < 3000);
    }
    assert_exceeds(&(text + "x"), TEXT_BYTES_MAX);
}

#[test]
fn repeat_counts_multiply_up_to_a_limit() {
    assert!(!compiled("(a{1000}){100}").matches("a").unwrap());
    for text in ["(a{1000}){100}a", "(((){1000}){1000}){1000}", &"(a{1000}){100}".repeat(2000)] {
        assert_exceeds(text, ELEMENTS_MAX);
    }
}

#[test]
fn the_deepest_pattern_fits_the_stack_of_a_thread() {
    let nested = |end: &str, times: u32| format!("{}a{}", "(".repeat(times as usize), end.repeat(times as usize));
    for (end, levels) in [(")*", 1), ("){1,}", 1), (")?", 1), ("b?|c)", 2)] {
        let times = DEPTH_MAX / levels;
        assert!(compiled(&nested(end, times - 1)).matches("a").unwrap());
        assert_exceeds(&nested(end, times + 1), DEPTH_MAX);
    }
    assert!(compiled(&nested(")", 16_000)).matches("a").unwrap(), "parentheses alone add no level");
}

#[test]
fn every_pattern_that_passes_the_check_compiles() {
    let characters: Vec<char> = ACCEPTED.iter().flat_map(|(text, ..)| text.chars()).collect();
    let pieces: Vec<&[char]> = characters.windows(3).collect();
    let mut random = Random::from_seed(1);
    for _ in 0..2000 {
        let text: String = (0..3).flat_map(|_| pieces[random.below(pieces.len() as u64) as usize]).collect();
        assert_eq!(TopicPattern::check(&text).is_ok(), TopicPattern::compile(&text).is_some(), "{text}");
    }
}

#[test]
fn a_pattern_that_keeps_filling_its_cache_gives_up() {
    let gives_up = |text| {
        let mut pattern = TopicPattern::with_cache(text, 8 << 10).unwrap();
        (0..10_000).any(|number| pattern.matches(&format!("{number:020b}")).is_err())
    };
    assert!(gives_up(".*1.{16}"));
    assert!(!gives_up(".*1"));
}
