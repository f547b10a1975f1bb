//! The syntax of JAAS. After a misplaced quote, any word may be a part of a password. So an error gives the position
//! and what was expected, and never what was found.

use crate::SaslError;
use base::{Secret, SortedMap};

const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// `CLASS FLAG NAME=VALUE ...;`. The flag does not matter, because Kafka's modules only hold options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginModule {
    pub class: String,
    pub options: SortedMap<String, Secret>,
}

/// Reads a value of `sasl.jaas.config`, which has exactly one module.
pub fn parse_jaas_config(text: &str) -> Result<LoginModule, SaslError> {
    let mut parser = Parser { text, rest: text };
    let module = parser.module()?;
    if parser.is_at_end() { Ok(module) } else { Err(parser.expected("the end, because only one module is allowed")) }
}

/// Reads the sections of a file: `NAME { MODULE ... };`.
pub fn parse_jaas_file(text: &str) -> Result<SortedMap<String, Vec<LoginModule>>, SaslError> {
    let mut parser = Parser { text, rest: text };
    let mut sections = SortedMap::new();
    while !parser.is_at_end() {
        let name = parser.word("the name of a section, such as KafkaServer")?;
        if sections.contains_key(&name) {
            return Err(parser.expected("a name that no earlier section has"));
        }
        parser.require('{')?;
        let mut modules = Vec::new();
        while !parser.take('}') {
            modules.push(parser.module()?);
        }
        parser.require(';')?;
        sections.insert(name, modules);
    }
    Ok(sections)
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl Parser<'_> {
    fn module(&mut self) -> Result<LoginModule, SaslError> {
        const FLAG: &str = "required, requisite, sufficient or optional";
        let class = self.word("the class of a login module")?;
        if !CONTROL_FLAGS.contains(&self.word(FLAG)?.to_ascii_lowercase().as_str()) {
            return Err(self.expected(FLAG));
        }
        let mut options = SortedMap::new();
        while !self.take(';') {
            let name = self.word("an option such as name=\"value\", or the ; that ends the module")?;
            self.require('=')?;
            options.insert(name, Secret::new(self.word("a value in quotes")?));
        }
        Ok(LoginModule { class, options })
    }

    fn skip_space_and_comments(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches(|c| c <= ' ');
            if self.rest.starts_with("//") {
                self.rest = self.rest.trim_start_matches(|c| c != '\n' && c != '\r');
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                self.rest = comment.split_once("*/").map_or("", |(_, after)| after);
            } else {
                return;
            }
        }
    }

    fn is_at_end(&mut self) -> bool {
        self.skip_space_and_comments();
        self.rest.is_empty()
    }

    fn next_if(&mut self, is_wanted: impl Fn(char) -> bool) -> Option<char> {
        let next = self.rest.chars().next().filter(|c| is_wanted(*c))?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn take(&mut self, symbol: char) -> bool {
        self.skip_space_and_comments();
        self.next_if(|c| c == symbol).is_some()
    }

    fn require(&mut self, symbol: char) -> Result<(), SaslError> {
        if self.take(symbol) { Ok(()) } else { Err(self.expected(&format!("the character {symbol}"))) }
    }

    /// A word, with or without quotes.
    fn word(&mut self, what: &str) -> Result<String, SaslError> {
        self.skip_space_and_comments();
        if let Some(quote) = self.next_if(|c| c == '"' || c == '\'') {
            let missing = "a closing quote; a value must have no line break, also if a provider gives it";
            return self.quoted(quote).ok_or_else(|| self.expected(missing));
        }
        let is_letter = |c: char| c.is_ascii_alphanumeric() || "._-$*".contains(c) || c >= '\u{a0}';
        let word: String = std::iter::from_fn(|| self.next_if(is_letter)).collect();
        if word.is_empty() { Err(self.expected(what)) } else { Ok(word) }
    }

    fn quoted(&mut self, quote: char) -> Option<String> {
        let mut word = String::new();
        loop {
            match self.next_if(|c| c != '\n' && c != '\r')? {
                '\\' => word.push(self.escaped()?),
                c if c == quote => return Some(word),
                c => word.push(c),
            }
        }
    }

    /// The escapes of Java's StreamTokenizer.
    fn escaped(&mut self) -> Option<char> {
        Some(match self.next_if(|_| true)? {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            first @ '0'..='7' => {
                let further = if first <= '3' { 2 } else { 1 };
                let digits = std::iter::from_fn(|| self.next_if(|c| c.is_digit(8))).take(further);
                char::from(digits.fold(first as u8 - b'0', |value, digit| value * 8 + (digit as u8 - b'0')))
            }
            other => other,
        })
    }

    fn expected(&self, what: &str) -> SaslError {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        SaslError::new(format!("line {line}, column {column}: expected {what}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_escapes_and_comments_are_those_of_java() {
        let text = r#"a.B$C REQUIRED /* x="1" */ a = old a="q\"\\\t\101\477\z" // b="2"
            "user_x@y"='; //"' größe=a-1.b;"#;
        let module = parse_jaas_config(text).unwrap();
        let options: Vec<_> = module.options.iter().map(|(name, value)| (&name[..], &value.expose()[..])).collect();
        assert_eq!(module.class, "a.B$C");
        assert_eq!(options, [("a", "q\"\\\tA'7z"), ("größe", "a-1.b"), ("user_x@y", "; //\"")]);
    }

    #[test]
    fn an_error_has_the_position_and_nothing_of_the_text() {
        for (text, error) in [
            ("M required p=\"hunter2\"", "line 1, column 23: expected an option"),
            ("M required\np=\"a\"hunter2\";", "line 2, column 13: expected the character ="),
            ("M required p=\"hunter2;", "line 1, column 23: expected a closing quote"),
            ("M hunter2;", "line 1, column 10: expected required"),
            ("M required p=a;hunter2;", "line 1, column 16: expected the end"),
        ] {
            let found = parse_jaas_config(text).unwrap_err().to_string();
            assert!(found.starts_with(error) && !found.contains("hunter2"), "{found}");
        }
    }

    #[test]
    fn a_file_has_each_section_once() {
        let sections = parse_jaas_file("a.Server { M required; N optional x=y; };\nClient {};").unwrap();
        assert_eq!([sections["a.Server"].len(), sections["Client"].len()], [2, 0]);
        for text in ["A {}; A {};", "A { M required; }", "A { M required;"] {
            assert!(parse_jaas_file(text).is_err(), "{text}");
        }
    }
}
