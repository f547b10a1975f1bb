//! `pollux user apply`: makes the users and ACLs of a file exist, and deletes those that an earlier file had.
//!
//! The cluster remembers the rules of each user in a setting, so the command deletes nothing that others have made. That
//! setting grows before the ACLs do, and shrinks after them. So the next run finishes one that was interrupted.

use super::context::{Context, counted};
use admin_client::{Acl, AclAction, AclSelection, CLUSTER_ACL_NAME, ResourceType, SettingChange, SettingsOwner, User};
use base::{FileError, Secret, SortedMap, SortedSet};
use clap::ValueEnum;
use client::{ClientError, ClientResult, Cluster, ErrorKind, read_password_file};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use terminal::{CommandError, CommandResult, Confirmation, note};

const BETWEEN_ATTEMPTS: Duration = Duration::from_secs(1);

#[derive(clap::Args, Debug)]
pub(super) struct Apply {
    /// A JSON array of users, each with `name`, `password_file` and `acls`.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Try until the cluster answers or --timeout has passed. The nodes need not run yet.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListedUser {
    name: String,
    password_file: PathBuf,
    #[serde(default)]
    acls: SortedSet<Rule>,
}

/// The options of one `pollux acl create`.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Rule {
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    producer: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    consumer: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    operations: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    topics: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    transactional_ids: Vec<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    cluster: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    prefixed: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deny: bool,
}

/// The rules of a user, and the ACLs that they stand for.
struct Rights {
    rules: SortedSet<Rule>,
    acls: SortedSet<Acl>,
}

struct WantedUser {
    password: Secret,
    rights: Rights,
}

#[derive(Serialize)]
struct Applied<'a> {
    users: Vec<&'a str>,
    deleted_users: Vec<&'a str>,
    deleted_acls: Vec<Acl>,
}

impl Rule {
    fn acls(&self, user: &str) -> Result<Vec<Acl>, String> {
        let named = [
            (ResourceType::Topic, &self.topics),
            (ResourceType::Group, &self.groups),
            (ResourceType::TransactionalId, &self.transactional_ids),
        ];
        let named = named.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.clone())));
        let cluster = self.cluster.then(|| (ResourceType::Cluster, CLUSTER_ACL_NAME.to_owned()));
        let operation = |name: &String| AclAction::from_str(name, true).map_err(|_| format!("{name} is no operation"));
        if self.deny && (self.producer || self.consumer) {
            return Err("`deny` needs `operations` in place of `producer` and `consumer`".to_owned());
        }
        let selection = AclSelection {
            principals: vec![format!("User:{user}")],
            resources: named.chain(cluster).collect(),
            prefixed: self.prefixed,
            producer: self.producer,
            consumer: self.consumer,
            operations: self.operations.iter().map(operation).collect::<Result<_, _>>()?,
            deny: self.deny,
            hosts: Vec::new(),
        };
        selection.new_acls().map_err(|mistake| mistake.to_string())
    }
}

impl Rights {
    fn of(user: &str, rules: SortedSet<Rule>) -> Result<Rights, String> {
        let mut acls = SortedSet::new();
        for rule in &rules {
            acls.extend(rule.acls(user).map_err(|reason| format!("an ACL of {user} is wrong: {reason}"))?);
        }
        Ok(Rights { rules, acls })
    }
}

impl Apply {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let wanted = self.read_file()?;
        let before = self.await_applied(context)?;
        let is_kept = |user: &str, acl: &Acl| wanted.get(user).is_some_and(|it| it.rights.acls.contains(acl));
        let stale = before.iter().flat_map(|(user, rights)| rights.acls.iter().filter(|acl| !is_kept(user, acl)));
        let applied = Applied {
            users: wanted.keys().map(String::as_str).collect(),
            deleted_users: before.keys().filter(|user| !wanted.contains_key(*user)).map(String::as_str).collect(),
            deleted_acls: stale.cloned().collect(),
        };
        let deletions = format!(
            "{} and {}",
            counted(applied.deleted_users.len(), "user"),
            counted(applied.deleted_acls.len(), "ACL")
        );
        if !applied.deleted_users.is_empty() || !applied.deleted_acls.is_empty() {
            let users = applied.deleted_users.iter().map(|name| format!("the user {name}"));
            let all = Vec::from_iter(users.chain(applied.deleted_acls.iter().map(Acl::phrase)));
            note(&format!("The file no longer has {}.", all.join("; ")));
            self.confirmation.insist(&format!("Delete {deletions}?"))?;
        }
        context.work("Changing the users", |cluster| change(cluster, &wanted, &before, &applied))?;
        let sentence = format!("Applied {}. Deleted {deletions}.", counted(applied.users.len(), "user"));
        context.output.show(&applied, |page| page.line(&sentence))
    }

    fn read_file(&self) -> CommandResult<SortedMap<String, WantedUser>> {
        let wrong = |reason: String| CommandError::Usage(format!("{}: {reason}", self.file.display()));
        let text = std::fs::read(&self.file).map_err(FileError::on("reading", &self.file))?;
        let listed: Vec<ListedUser> = serde_json::from_slice(&text).map_err(|error| wrong(error.to_string()))?;
        let mut wanted = SortedMap::new();
        for ListedUser { name, password_file, acls } in listed {
            User::check_new_name(&name)?;
            let rights = Rights::of(&name, acls).map_err(wrong)?;
            let password = read_password_file(&password_file)?;
            if wanted.insert(name.clone(), WantedUser { password, rights }).is_some() {
                return Err(wrong(format!("it has the user {name} twice; remove one")));
            }
        }
        Ok(wanted)
    }

    fn await_applied(&self, context: &mut Context) -> ClientResult<SortedMap<String, Rights>> {
        let patience = if self.wait { context.config()?.timeout() } else { Duration::ZERO };
        let began = Instant::now();
        loop {
            match context.work("Reading the applied users", read_applied) {
                Err(error) if error.is_retriable() && began.elapsed() < patience => {
                    std::thread::sleep(BETWEEN_ATTEMPTS)
                }
                outcome => return outcome,
            }
        }
    }
}

fn read_applied(cluster: &mut Cluster) -> ClientResult<SortedMap<String, Rights>> {
    let mut applied = SortedMap::new();
    for setting in admin_client::describe_settings(cluster, SettingsOwner::Cluster)? {
        let Some(user) = settings::applied_user(&setting.name) else { continue };
        let Some(text) = &setting.value else {
            let text = format!("the broker hides {}; name a node of this release of Pollux with -b", setting.name);
            return Err(ClientError::new(ErrorKind::Unsupported, text).retriable(true));
        };
        let rules = serde_json::from_str(text).map_err(|error| error.to_string());
        let rights = rules.and_then(|rules| Rights::of(user, rules)).map_err(|reason| {
            let name = &setting.name;
            ClientError::new(
                ErrorKind::Refused,
                format!("{name} is damaged: {reason}; run `pollux cluster settings reset {name}`"),
            )
        })?;
        applied.insert(user.to_owned(), rights);
    }
    Ok(applied)
}

/// A new user gets its ACLs before its password, and a deleted one loses its password before its ACLs. So nobody logs in
/// without the ACLs that deny.
fn change(
    cluster: &mut Cluster,
    wanted: &SortedMap<String, WantedUser>,
    before: &SortedMap<String, Rights>,
    applied: &Applied<'_>,
) -> ClientResult<()> {
    for name in &applied.deleted_users {
        let user = find(cluster, name)?;
        admin_client::delete_user(cluster, &user)?;
    }
    for (name, WantedUser { rights, .. }) in wanted {
        let old = before.get(name).map(|old| &old.rules);
        if old.is_none_or(|old| !rights.rules.is_subset(old)) {
            remember(cluster, name, Some(old.into_iter().flatten().chain(&rights.rules).collect()))?;
        }
    }
    let acls: Vec<Acl> = wanted.values().flat_map(|user| &user.rights.acls).cloned().collect();
    admin_client::add_acls(cluster, &acls)?;
    admin_client::remove_acls(cluster, &applied.deleted_acls)?;
    for (name, old) in before {
        let rules = wanted.get(name).map(|user| &user.rights.rules);
        if rules.is_none_or(|rules| !old.rules.is_subset(rules)) {
            remember(cluster, name, rules.map(SortedSet::from_iter))?;
        }
    }
    for (name, WantedUser { password, .. }) in wanted {
        let user = find(cluster, name)?.renewed(None, None);
        admin_client::set_password(cluster, &user, password)?;
    }
    Ok(())
}

/// A user that does not exist has no credentials.
fn find(cluster: &mut Cluster, name: &str) -> ClientResult<User> {
    match admin_client::describe_user(cluster, name) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Ok(User { name: name.to_owned(), credentials: Vec::new() })
        }
        user => user,
    }
}

/// `None` forgets the user.
fn remember(cluster: &mut Cluster, user: &str, rules: Option<SortedSet<&Rule>>) -> ClientResult<()> {
    let value = rules.map(|rules| serde_json::to_string(&rules).expect("rules have only texts and booleans"));
    let change = SettingChange { name: settings::applied_user_setting(user), value };
    admin_client::change_settings(cluster, SettingsOwner::Cluster, &[change])
}
