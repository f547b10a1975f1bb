//! `ssl.principal.mapping.rules`: from the subject of a certificate to the name of a user.

use crate::error::TlsError;
use settings::JavaPattern;

#[derive(Debug)]
pub struct PrincipalRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// The subject is the name.
    Default,
    Replace(Box<Replacement>),
}

#[derive(Debug)]
struct Replacement {
    pattern: JavaPattern,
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

    /// The name by the first rule that applies. A rule whose search gives up lets no later one decide.
    pub fn name(&self, subject: &str) -> Result<String, TlsError> {
        let failure = |cause| TlsError::new(format!("ssl.principal.mapping.rules fails for {subject:?}: {cause}"));
        for rule in &self.0 {
            let Rule::Replace(rule) = rule else { return Ok(subject.to_owned()) };
            if rule.pattern.matches(subject).map_err(failure)? {
                return Ok((rule.change_case)(&rule.pattern.replace_all(subject, &rule.template).map_err(failure)?));
            }
        }
        let cure = "add a rule or DEFAULT to ssl.principal.mapping.rules";
        Err(TlsError::new(format!("no rule applies to {subject:?}; {cure}")))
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
    let rule = Replacement { pattern: JavaPattern::new(pattern)?, template: template.to_owned(), change_case };
    Ok((Some(Rule::Replace(Box::new(rule))), rest))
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
