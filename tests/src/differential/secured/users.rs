//! The users of the secured node. For each right, one user has only that right, and one has all the others. The list is
//! Kafka's, and does not depend on what Pollux checks.

use serde_json::{Value, json};

pub(super) const ADMIN: &str = "admin";
pub(super) const PASSWORD: &str = "secret";
/// They get their rights and quotas in `changes.txt`.
pub(super) const OTHERS: [&str; 3] = ["ann", "bob", "slow"];

/// In the order of Kafka's numbers, from 3 on.
const OPERATIONS: &str = "read write create delete alter describe action describeconfigs alterconfigs idempotent createtokens describetokens";
/// Types of resources with their operations, in the order of Kafka's numbers, from 2 on.
const RIGHTS: [(&str, &str); 6] = [
    ("topic", "read write create delete alter describe describeconfigs alterconfigs"),
    ("group", "read delete describe describeconfigs alterconfigs"),
    ("cluster", "create alter describe action describeconfigs alterconfigs idempotent"),
    ("txn", "write describe"),
    ("token", "describe"),
    ("user", "createtokens describetokens"),
];
const LITERAL: i8 = 3;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

struct Right {
    name: String,
    resource_type: i8,
    resource_name: &'static str,
    operation: usize,
}

fn rights() -> impl Iterator<Item = Right> {
    RIGHTS.into_iter().zip(2..).flat_map(|((kind, operations), resource_type)| {
        operations.split(' ').map(move |operation| Right {
            name: format!("{kind}-{operation}"),
            resource_type,
            resource_name: if kind == "cluster" { "kafka-cluster" } else { "*" },
            operation: 3 + OPERATIONS.split(' ').position(|known| known == operation).expect("a listed operation"),
        })
    })
}

/// The users that `*` stands for.
pub(super) fn every_user() -> Vec<String> {
    let pairs = rights().flat_map(|right| [format!("only-{}", right.name), format!("no-{}", right.name)]);
    ["none".to_owned(), "all".to_owned()].into_iter().chain(pairs).collect()
}

/// The body of the CreateAcls request that gives them their rights.
pub(super) fn acls() -> Value {
    let mut acls = Vec::new();
    for user in every_user() {
        for Right { name, resource_type, resource_name, operation } in rights() {
            let permission = match user.split_once('-') {
                Some(("no", right)) if right == name => DENY,
                Some(("only", right)) if right != name => continue,
                None if user == "none" => continue,
                _ => ALLOW,
            };
            let principal = format!("User:{user}");
            acls.push(json!([resource_type, resource_name, LITERAL, principal, "*", operation, permission]));
        }
    }
    json!({ "Creations": acls })
}
