//! The users that log in with SCRAM. A password never leaves this process: the cluster gets its salted hash.

use crate::spreading::await_spreading;
use base::Secret;
use client::{ClientError, ClientResult as Result, Cluster, ErrorKind, Subject, Target, check, only_entry};
use sasl::{ScramMechanism, salted_password};
use serde::Serialize;
use wire::messages::alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
use wire::messages::describe_user_scram_credentials_request::UserName;
use wire::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};

const SALT_BYTES: usize = 32;

#[derive(Clone, Debug, Serialize)]
pub struct User {
    pub name: String,
    pub credentials: Vec<UserCredential>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct UserCredential {
    #[serde(serialize_with = "mechanism_name")]
    pub mechanism: ScramMechanism,
    pub iterations: i32,
}

impl User {
    pub fn check_new_name(name: &str) -> Result<()> {
        match name.split_once(':').filter(|(kind, _)| kind.eq_ignore_ascii_case("User")) {
            Some((_, short)) => Err(ClientError::usage(format!("only ACLs have `User:` before a name; write {short}"))),
            None if name.is_empty() => Err(ClientError::usage("the name of the user is empty; choose one")),
            None => Ok(()),
        }
    }

    /// The credentials that a new password needs. They replace all present ones, so that the old password works with
    /// no mechanism. A user without credentials gets both mechanisms, unless one is `chosen`.
    pub fn renewed(&self, chosen: Option<ScramMechanism>, iterations: Option<i32>) -> User {
        let old = &self.credentials;
        let credentials = ScramMechanism::ALL.into_iter().filter_map(|mechanism| {
            let before = old.iter().find(|known| known.mechanism == mechanism).map(|known| known.iterations);
            let is_chosen = chosen.map_or(old.is_empty(), |chosen| chosen == mechanism);
            let iterations = iterations.or(before).unwrap_or(ScramMechanism::ITERATIONS_MIN);
            (is_chosen || before.is_some()).then_some(UserCredential { mechanism, iterations })
        });
        User { name: self.name.clone(), credentials: credentials.collect() }
    }
}

fn mechanism_name<S: serde::Serializer>(mechanism: &ScramMechanism, out: S) -> Result<S::Ok, S::Error> {
    out.serialize_str(mechanism.name())
}

/// Sorted by name.
pub fn list_users(cluster: &mut Cluster) -> Result<Vec<User>> {
    cluster.retry(|cluster| users_from(cluster, Target::Any, None))
}

pub fn describe_user(cluster: &mut Cluster, name: &str) -> Result<User> {
    only_entry(cluster.retry(|cluster| users_from(cluster, Target::Any, Some(name)))?, Subject::User(name))
}

/// Creates or replaces the credentials of `user`. Kafka takes only one change of a user in a request.
pub fn set_password(cluster: &mut Cluster, user: &User, password: &Secret) -> Result<()> {
    if password.expose().is_empty() || password.expose().contains('\0') {
        return Err(ClientError::usage("the password is empty or has a NUL character; choose another"));
    }
    for (index, &UserCredential { mechanism, iterations }) in user.credentials.iter().enumerate() {
        let mut salt = vec![0; SALT_BYTES];
        getrandom::fill(&mut salt).map_err(|error| {
            ClientError::new(ErrorKind::Unsupported, format!("the system gives no random bytes: {error}"))
        })?;
        let upsertions = vec![ScramCredentialUpsertion {
            name: user.name.as_str().into(),
            mechanism: mechanism.code(),
            iterations,
            salted_password: salted_password(mechanism, password.expose(), &salt, iterations).into(),
            salt: salt.into(),
            ..Default::default()
        }];
        let request = AlterUserScramCredentialsRequest { upsertions, ..Default::default() };
        cluster.retry(|cluster| alter_user(cluster, &user.name, &request)).map_err(|error| partly(error, index))?;
    }
    await_credentials(cluster, &user.name, &user.credentials);
    Ok(())
}

pub fn delete_user(cluster: &mut Cluster, user: &User) -> Result<()> {
    for (index, credential) in user.credentials.iter().enumerate() {
        let name = user.name.as_str().into();
        let deletion = ScramCredentialDeletion { name, mechanism: credential.mechanism.code(), ..Default::default() };
        let request = AlterUserScramCredentialsRequest { deletions: vec![deletion], ..Default::default() };
        cluster
            .retry_change(|cluster| alter_user(cluster, &user.name, &request))
            .map_err(|error| partly(error, index))?;
    }
    await_credentials(cluster, &user.name, &[]);
    Ok(())
}

/// Keeps to the open connection, because users who change their own password could not log in at another broker.
fn alter_user(cluster: &mut Cluster, name: &str, request: &AlterUserScramCredentialsRequest) -> Result<()> {
    let mut result = only_entry(cluster.call(Target::Any, 0, request)?.results, Subject::User(name))?;
    // Only brokers with ZooKeeper do not forward the request.
    if result.error_code == wire::ErrorCode::NotController.code() {
        result = only_entry(cluster.call(Target::Controller, 0, request)?.results, Subject::User(name))?;
    }
    check(result.error_code, result.error_message.as_deref(), Subject::User(name))
}

fn await_credentials(cluster: &mut Cluster, name: &str, expected: &[UserCredential]) {
    await_spreading(cluster, &|cluster, broker| match users_from(cluster, broker, Some(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(expected.is_empty()),
        users => Ok(users?.iter().all(|user| user.credentials == expected)),
    });
}

fn users_from(cluster: &mut Cluster, broker: Target<'_>, name: Option<&str>) -> Result<Vec<User>> {
    // An empty list asks for all. So does null, but Kafka 4.4 never answers that if the caller lacks the right.
    let users = Some(name.map(|name| UserName { name: name.into(), ..Default::default() }).into_iter().collect());
    let response = cluster.call(broker, 0, &DescribeUserScramCredentialsRequest { users, ..Default::default() })?;
    check(response.error_code, response.error_message.as_deref(), Subject::Cluster)?;
    let mut users = Vec::new();
    for result in response.results {
        check(result.error_code, result.error_message.as_deref(), Subject::User(&result.user))?;
        let credentials = ScramMechanism::ALL.into_iter().filter_map(|mechanism| {
            let found = result.credential_infos.iter().find(|found| found.mechanism == mechanism.code())?;
            Some(UserCredential { mechanism, iterations: found.iterations })
        });
        users.push(User { name: result.user.to_string(), credentials: credentials.collect() });
    }
    users.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    Ok(users)
}

fn partly(error: ClientError, changed: usize) -> ClientError {
    if changed == 0 { error } else { error.with_advice("only one of the user's two mechanisms has changed") }
}
