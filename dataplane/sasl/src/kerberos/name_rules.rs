//! Turns a principal of Kerberos into the name that ACLs see, by `sasl.kerberos.principal.to.local.rules`.

use settings::JavaPattern;

const SYNTAX: &str = "write DEFAULT, or a rule such as RULE:[1:$1@$0](.*@EXAMPLE.COM)s/@.*//L";

/// Each error is the cause, in words for the operator.
#[derive(Debug)]
pub(super) struct NameRules {
    rules: Vec<Rule>,
    default_realm: Option<String>,
}

#[derive(Debug)]
enum Rule {
    /// Takes the first component of a principal in the default realm.
    Default,
    Rewrite(Box<Rewrite>),
}

/// `RULE:[COMPONENTS:FORMAT](FILTER)s/PATTERN/TEMPLATE/g/L`. Each part after the brackets is optional.
#[derive(Debug)]
struct Rewrite {
    components: usize,
    format: String,
    filter: Option<JavaPattern>,
    substitution: Option<Substitution>,
    change_case: Option<fn(&str) -> String>,
}

#[derive(Debug)]
struct Substitution {
    pattern: JavaPattern,
    template: String,
    is_global: bool,
}

impl NameRules {
    pub fn new(rules: &[&str], default_realm: Option<String>) -> Result<NameRules, String> {
        let parse = |text: &&str| Rule::parse(text).map_err(|why| format!("the rule {text} is invalid: {why}"));
        Ok(NameRules { rules: rules.iter().map(parse).collect::<Result<_, _>>()?, default_realm })
    }

    /// The first rule that applies decides.
    pub fn short_name(&self, principal: &str) -> Result<String, String> {
        let parts = realm_and_components(principal)
            .ok_or("a principal needs a realm, one or two components, and no escaped character")?;
        for rule in &self.rules {
            let (name, change_case) = match rule {
                Rule::Default => ((self.default_realm.as_deref() == Some(parts[0])).then(|| parts[1].to_owned()), None),
                Rule::Rewrite(rewrite) => (rewrite.apply(&parts)?, rewrite.change_case),
            };
            match name {
                Some(name) if name.contains(['/', '@']) => return Err(format!("the result {name} has a / or an @")),
                Some(name) => return Ok(change_case.map_or_else(|| name.clone(), |change| change(&name))),
                None => {}
            }
        }
        Err(match &self.default_realm {
            Some(realm) => format!("no rule applies to the principal, and the default realm is {realm}"),
            None => "no rule applies to the principal, and krb5.conf has no default_realm".to_owned(),
        })
    }
}

/// In the order of their numbers in a format.
fn realm_and_components(principal: &str) -> Option<Vec<&str>> {
    let (components, realm) = principal.split_once('@')?;
    let parts: Vec<&str> = [realm].into_iter().chain(components.split('/')).collect();
    (parts.len() <= 3 && !realm.contains(['/', '@']) && !principal.contains('\\')).then_some(parts)
}

impl Rule {
    fn parse(text: &str) -> Result<Rule, String> {
        if text == "DEFAULT" {
            return Ok(Rule::Default);
        }
        let mut rest = text;
        let (components, format) =
            take_between(&mut rest, "RULE:[", ']').and_then(|it| it.split_once(':')).ok_or(SYNTAX)?;
        let components = number(components).ok_or(SYNTAX)?;
        let filter = take_between(&mut rest, "(", ')').map(JavaPattern::new).transpose()?;
        let mut substitution = None;
        if let Some(pattern) = take_between(&mut rest, "s/", '/') {
            let template = take_between(&mut rest, "", '/').ok_or(SYNTAX)?.to_owned();
            let is_global = rest.starts_with('g');
            rest = &rest[usize::from(is_global)..];
            substitution = Some(Substitution { pattern: JavaPattern::new(pattern)?, template, is_global });
        }
        let change_case: Option<fn(&str) -> String> = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => None,
            "L" => Some(str::to_lowercase),
            "U" => Some(str::to_uppercase),
            _ => return Err(SYNTAX.to_owned()),
        };
        Ok(Rule::Rewrite(Box::new(Rewrite {
            components,
            format: format.to_owned(),
            filter,
            substitution,
            change_case,
        })))
    }
}

/// Takes nothing unless the text begins with `open` and has `close`.
fn take_between<'a>(text: &mut &'a str, open: &str, close: char) -> Option<&'a str> {
    let (inner, rest) = text.strip_prefix(open)?.split_once(close)?;
    *text = rest;
    Some(inner)
}

fn number(text: &str) -> Option<usize> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

impl Rewrite {
    fn apply(&self, parts: &[&str]) -> Result<Option<String>, String> {
        if parts.len() - 1 != self.components {
            return Ok(None);
        }
        let name = self.formatted(parts)?;
        if let Some(filter) = &self.filter
            && !filter.matches(&name)?
        {
            return Ok(None);
        }
        let Some(Substitution { pattern, template, is_global }) = &self.substitution else { return Ok(Some(name)) };
        pattern.replace_strictly(&name, template, if *is_global { usize::MAX } else { 1 }).map(Some)
    }

    /// `$0` is the realm. As in Kafka, a wrong number is an error only when a principal reaches the rule.
    fn formatted(&self, parts: &[&str]) -> Result<String, String> {
        let mut pieces = self.format.split('$');
        let mut name = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (digits, rest) = piece.split_at(piece.bytes().take_while(u8::is_ascii_digit).count());
            let part = number(digits).and_then(|index| parts.get(index));
            name.push_str(part.ok_or_else(|| format!("the format {} names a component that is missing", self.format))?);
            name.push_str(rest);
        }
        Ok(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `KerberosNames.java` beside the file has recorded Kafka's answers.
    #[test]
    fn each_principal_gets_the_name_that_kafka_gives_it() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/golden/sasl/kerberos-names.tsv");
        let cases = std::fs::read_to_string(path).unwrap();
        assert!(cases.lines().count() > 100);
        for case in cases.lines() {
            let [rules, principal, expected] = case.split('\t').collect::<Vec<_>>()[..] else { panic!("{case}") };
            let outcome = match NameRules::new(&rules.split(',').collect::<Vec<_>>(), Some("A.COM".to_owned())) {
                Ok(rules) => rules.short_name(principal).map_or("refused".to_owned(), |name| format!("User:{name}")),
                Err(_) => "invalid".to_owned(),
            };
            assert_eq!(outcome, expected, "{case}");
        }
    }

    #[test]
    fn an_escaped_separator_and_a_missing_default_realm_give_no_name() {
        let rules = NameRules::new(&["RULE:[2:$2]", "DEFAULT"], None).unwrap();
        assert_eq!(rules.short_name("a/admin@A.COM").as_deref(), Ok("admin"));
        assert!(rules.short_name(r"a\/admin@A.COM").unwrap_err().contains("escaped"));
        assert!(rules.short_name("a@").unwrap_err().contains("default_realm"));
    }
}
