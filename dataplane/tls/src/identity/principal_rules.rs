//! `ssl.principal.mapping.rules`: from the subject of a certificate to the name of a user.

use crate::error::TlsError;
use regex_lite::{Captures, Regex};

/// Java's names for classes of ASCII characters, as in `\p{Alpha}`.
const POSIX_CLASSES: [&str; 12] =
    ["Alnum", "Alpha", "ASCII", "Blank", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper", "XDigit"];

#[derive(Debug)]
pub struct PrincipalRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// The subject is the name.
    Default,
    Replace(Replacement),
}

#[derive(Debug)]
struct Replacement {
    /// The rule applies if this matches. It is the pattern between two anchors.
    whole: Regex,
    pattern: Regex,
    template: String,
    change_case: fn(&str) -> String,
}

impl PrincipalRules {
    pub fn parse(text: &str) -> Result<PrincipalRules, TlsError> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let invalid = |cause: String| {
                TlsError::new(format!("ssl.principal.mapping.rules: the rule at {rest:?} is invalid: {cause}"))
            };
            let (rule, after) = first_rule(rest).map_err(invalid)?;
            rules.extend(rule);
            rest = after.trim_start();
        }
        Ok(PrincipalRules(rules))
    }

    /// The name by the first rule that applies.
    pub fn name(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace(rule) => rule.whole.is_match(subject).then(|| rule.apply(subject)),
        })
    }
}

/// The first rule unless it is empty, and the text after its comma.
fn first_rule(text: &str) -> Result<(Option<Rule>, &str), String> {
    let syntax = || "write DEFAULT or RULE:pattern/replacement/, with an optional L or U at the end".to_owned();
    let Some(text) = text.strip_prefix("RULE:") else {
        return match until_comma(text) {
            ("", rest) => Ok((None, rest)),
            ("DEFAULT", rest) => Ok((Some(Rule::Default), rest)),
            _ => Err(syntax()),
        };
    };
    let (pattern, text) = until_slash(text).ok_or_else(syntax)?;
    let (template, text) = until_slash(text).ok_or_else(syntax)?;
    let (flag, rest) = until_comma(text);
    let change_case = match flag {
        "" => str::to_owned,
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => return Err(syntax()),
    };
    let compile = |pattern: &str| Regex::new(pattern).map_err(|error| format!("{error}; rewrite the pattern"));
    let pattern = from_java(pattern)?;
    let whole = compile(&format!(r"\A(?:{pattern})\z"))?;
    let rule = Replacement { whole, pattern: compile(&pattern)?, template: template.to_owned(), change_case };
    Ok((Some(Rule::Replace(rule)), rest))
}

fn until_comma(text: &str) -> (&str, &str) {
    let (first, rest) = text.split_once(',').unwrap_or((text, ""));
    (first.trim_end(), rest)
}

/// A backslash protects the next character.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_protected = false;
    text.split_once(|character| {
        let ends = character == '/' && !is_protected;
        is_protected = character == '\\' && !is_protected;
        ends
    })
}

/// Rewrites what has another meaning in Java's patterns. What the library lacks, such as look-ahead, stays an error.
fn from_java(mut pattern: &str) -> Result<String, String> {
    let mut out = String::new();
    let mut is_in_class = false;
    let mut follows_quantifier = false;
    while let Some(character) = take_character(&mut pattern) {
        match character {
            '\\' => out.push_str(&take_escape(&mut pattern, is_in_class)),
            // After a class such as `\w`, Java reads no range.
            '-' if is_in_class && [r"\w", r"\d", r"\s"].iter().any(|class| out.ends_with(class)) => out.push_str(r"\-"),
            '+' if follows_quantifier => return Err("possessive quantifiers are not supported; remove the +".into()),
            _ => out.push(character),
        }
        is_in_class = character == '[' || (is_in_class && character != ']');
        follows_quantifier = !is_in_class && "*+?}".contains(character);
    }
    Ok(out)
}

/// `pattern` begins after a backslash.
fn take_escape(pattern: &mut &str, is_in_class: bool) -> String {
    if let Some(quoted) = pattern.strip_prefix('Q') {
        let (literal, rest) = quoted.split_once("\\E").unwrap_or((quoted, ""));
        *pattern = rest;
        return regex_lite::escape(literal);
    }
    let property = pattern.strip_prefix("p{").and_then(|rest| rest.split_once('}'));
    if let Some((name, rest)) = property.filter(|(name, _)| POSIX_CLASSES.contains(name)) {
        *pattern = rest;
        let class = format!("[:{}:]", name.to_lowercase());
        return if is_in_class { class } else { format!("[{class}]") };
    }
    match take_character(pattern) {
        Some(letter) if letter.is_ascii_alphanumeric() => format!("\\{letter}"),
        Some(other) => regex_lite::escape(&other.to_string()),
        None => "\\".to_owned(),
    }
}

fn take_character(text: &mut &str) -> Option<char> {
    let character = text.chars().next()?;
    *text = &text[character.len_utf8()..];
    Some(character)
}

impl Replacement {
    /// As Java's `replaceAll`, which also replaces an empty match right after another match.
    fn apply(&self, subject: &str) -> String {
        let mut name = String::new();
        let mut copied = 0;
        let mut from = 0;
        while let Some(groups) = (from <= subject.len()).then(|| self.pattern.captures_at(subject, from)).flatten() {
            let found = groups.get(0).expect("group 0 is the match");
            name.push_str(&subject[copied..found.start()]);
            self.expand(&groups, &mut name);
            copied = found.end();
            from =
                copied + if found.is_empty() { subject[copied..].chars().next().map_or(1, char::len_utf8) } else { 0 };
        }
        (self.change_case)(&(name + &subject[copied..]))
    }

    /// A reference to a group that the pattern lacks stays as it is.
    fn expand(&self, groups: &Captures<'_>, name: &mut String) {
        let mut rest = self.template.as_str();
        while let Some(character) = take_character(&mut rest) {
            match character {
                '\\' => name.extend(take_character(&mut rest)),
                '$' => name.push_str(take_group(&mut rest, groups).unwrap_or("$")),
                _ => name.push(character),
            }
        }
    }
}

/// `text` begins after a `$`. A number takes as many digits as still name a group.
fn take_group<'a>(text: &mut &str, groups: &Captures<'a>) -> Option<&'a str> {
    if let Some((name, rest)) = text.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
        *text = rest;
        return Some(groups.name(name).map_or("", |group| group.as_str()));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let numbers = (1..=digits).map_while(|len| Some((len, text[..len].parse::<usize>().ok()?)));
    let (len, number) = numbers.take_while(|(_, number)| *number < groups.len()).last()?;
    *text = &text[len..];
    Some(groups.get(number).map_or("", |group| group.as_str()))
}
