//! Subjects and their mapping, against the answers of Kafka's SslPrincipalMapper in tests/golden/tls/principals.tsv.

use crate::common::{golden, outcome};

#[test]
fn certificates_get_the_names_that_kafka_gives_them() {
    let table = std::fs::read_to_string(golden("principals.tsv")).unwrap();
    assert!(table.lines().count() > 15);
    for line in table.lines() {
        let [file, rules, expected] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let rules = rules.replace('|', "¦");
        let server = format!("key=node-renewed.pem|trust=ca.pem|client.auth=required|principal.mapping.rules={rules}");
        let outcome = outcome(&server, &format!("key={file}|trust=ca.pem"));
        match expected {
            "IllegalArgumentException" | "PatternSyntaxException" => assert!(outcome.contains("is invalid"), "{line}"),
            "NoMatchingRule" => assert!(outcome.contains("no rule applies"), "{line}: {outcome}"),
            name => assert_eq!(outcome, format!("User:{name}"), "{rules}"),
        }
    }
}

#[test]
fn a_search_that_gives_up_lets_no_later_rule_decide() {
    let rules = pollux_tls::PrincipalRules::parse(r"RULE:((a|aa)\2?)*b/guest/,DEFAULT").unwrap();
    assert_eq!(rules.name("aaa").unwrap(), "aaa");
    assert!(rules.name(&"a".repeat(64)).unwrap_err().to_string().contains("rewrite the pattern"));
}

#[test]
fn what_would_mean_something_else_than_in_java_is_refused() {
    let rules = |pattern| pollux_tls::PrincipalRules::parse(&format!("RULE:{pattern}/kafka/"));
    for pattern in ["(?iU).*", "[+--a]", "[[:alpha:]]", "(?<=a+)b"] {
        assert!(rules(pattern).is_err(), "{pattern}");
    }
    let rules = rules("(?i)kafka.?").unwrap();
    assert_eq!(["KAFKA!", "\u{212a}afka", "kafka\r"].map(|name| rules.name(name).is_ok()), [true, false, false]);
}
