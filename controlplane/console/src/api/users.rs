//! The users that log in with SCRAM.

use super::call::{Answer, Call, parse_json};
use super::list::{Item, ListQuery, SortKey};
use crate::failure::Failure;
use admin_client::User;
use base::Secret;
use client::{Cluster, ErrorKind, ScramMechanism};
use serde::Deserialize;
use serde_json::{Value, json};

/// It has no `Debug`, because of the password.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Account {
    name: String,
    password: String,
    mechanism: Option<String>,
    iterations: Option<i32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Deletion {
    name: String,
}

impl Account {
    fn store(self, cluster: &mut Cluster, old: &User) -> Answer {
        let unknown = || Failure::Invalid("Choose SCRAM-SHA-256 or SCRAM-SHA-512.".into());
        let mechanism = self.mechanism.map(|name| ScramMechanism::from_name(&name).ok_or_else(unknown)).transpose()?;
        // The console computes the hash before the cluster can refuse its cost.
        let allowed = ScramMechanism::ITERATIONS_MIN..=ScramMechanism::ITERATIONS_MAX;
        if self.iterations.is_some_and(|count| !allowed.contains(&count)) {
            return Err(Failure::Invalid(format!("Choose {} to {} iterations.", allowed.start(), allowed.end())));
        }
        admin_client::set_password(cluster, &old.renewed(mechanism, self.iterations), &Secret::new(self.password))?;
        Ok(json!({}))
    }
}

pub(super) fn list(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    Ok(call.query::<ListQuery>()?.page(&admin_client::list_users(cluster)?))
}

pub(super) fn create(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let account: Account = parse_json(call.body)?;
    let name = account.name.clone();
    User::check_new_name(&name)?;
    match admin_client::describe_user(cluster, &name) {
        Ok(_) => Err(Failure::Invalid(format!("The user {name} exists already. Change the password instead."))),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            account.store(cluster, &User { name, credentials: Vec::new() })
        }
        Err(error) => Err(error.into()),
    }
}

pub(super) fn change_password(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let account: Account = parse_json(call.body)?;
    let old = admin_client::describe_user(cluster, &account.name)?;
    account.store(cluster, &old)
}

pub(super) fn delete(cluster: &mut Cluster, call: &Call<'_>) -> Answer {
    let Deletion { name } = parse_json(call.body)?;
    let user = admin_client::describe_user(cluster, &name)?;
    admin_client::delete_user(cluster, &user)?;
    Ok(json!({}))
}

impl Item for User {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn key(&self, _: &str) -> SortKey {
        SortKey::None
    }

    fn to_json(&self) -> Value {
        json!(self)
    }
}
