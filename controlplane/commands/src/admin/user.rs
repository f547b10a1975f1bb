//! `pollux user`: the users that log in with SCRAM.

use super::context::{Context, Deletion, counted, distinct};
use super::user_file::Apply;
use admin_client::User;
use base::Secret;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use client::{Cluster, ErrorKind, ScramMechanism, read_password, read_password_file};
use serde::Serialize;
use std::io::{self, IsTerminal};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use terminal::{CommandError, CommandResult, Confirmation, Table, escape, joined, note};

const PASSWORD_VARIABLE: &str = "POLLUX_NEW_PASSWORD";
const ITERATIONS: RangeInclusive<i64> = ScramMechanism::ITERATIONS_MIN as i64..=ScramMechanism::ITERATIONS_MAX as i64;

#[derive(clap::Args, Debug)]
pub struct UserArgs {
    #[command(subcommand)]
    command: UserCommand,
    #[command(flatten)]
    context: Context,
}

#[derive(clap::Subcommand, Debug)]
enum UserCommand {
    /// List the users and their mechanisms.
    #[command(after_help = "Example:\n  pollux user list --tls --user admin")]
    List,
    /// Create a user with a password.
    #[command(after_help = "Examples:
  pollux user create alice                      # asks for the password
  pollux user create shop --new-password-file /run/secrets/shop")]
    Create {
        #[command(flatten)]
        account: Account,
        /// Succeed if the user exists, and keep the old password.
        #[arg(long)]
        if_not_exists: bool,
    },
    /// Change the password of a user, for all of the user's mechanisms.
    #[command(after_help = "Examples:\n  pollux user password alice\n  pass show shop | pollux user password shop")]
    Password(Account),
    /// Delete users. Their ACLs and their open connections stay.
    #[command(after_help = "Example:\n  pollux user delete alice && pollux acl delete alice")]
    Delete(Delete),
    /// Create the users and ACLs of a file, and delete those that only an earlier file had.
    #[command(after_help = "Example:\n  pollux user apply users.json --yes")]
    Apply(Apply),
}

#[derive(clap::Args, Debug)]
struct Account {
    /// The name of the user, without `User:`.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// A file whose first line is the password [default: POLLUX_NEW_PASSWORD, a prompt, or the standard input]
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
    /// A mechanism that the user gets [default: both for a new user]
    #[arg(long, value_name = "NAME", ignore_case = true, value_parser = mechanism_parser())]
    mechanism: Option<ScramMechanism>,
    /// The rounds of the password's hash, 4096 to 16384 [default: as before, or 4096]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(ITERATIONS))]
    iterations: Option<i32>,
}

#[derive(clap::Args, Debug)]
struct Delete {
    /// The names of the users.
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Succeed if a user does not exist.
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Creation {
    #[serde(flatten)]
    user: User,
    created: bool,
}

fn mechanism_parser() -> impl TypedValueParser<Value = ScramMechanism> {
    let names = PossibleValuesParser::new(ScramMechanism::ALL.map(ScramMechanism::name));
    names.try_map(|name| ScramMechanism::from_name(&name.to_ascii_uppercase()).ok_or("unknown mechanism"))
}

impl UserArgs {
    pub fn run(mut self) -> CommandResult {
        match self.command {
            UserCommand::List => list(&mut self.context),
            UserCommand::Create { account, if_not_exists } => account.create(&mut self.context, if_not_exists),
            UserCommand::Password(account) => account.change_password(&mut self.context),
            UserCommand::Delete(delete) => delete.run(&mut self.context),
            UserCommand::Apply(apply) => apply.run(&mut self.context),
        }
    }
}

fn list(context: &mut Context) -> CommandResult {
    let users = context.work("Reading the users", admin_client::list_users)?;
    context.output.show(&users, |page| {
        if users.is_empty() {
            return note("There is no SCRAM user. Create one with `pollux user create NAME`.");
        }
        let mut table = Table::new(&["USER", "MECHANISMS", "ITERATIONS"]);
        for User { name, credentials } in &users {
            let mechanisms = joined(credentials.iter().map(|credential| credential.mechanism.name()));
            table.row(&[name, &mechanisms, &joined(credentials.iter().map(|credential| credential.iterations))]);
        }
        page.table(table);
    })
}

fn find(context: &mut Context, name: &str) -> client::ClientResult<User> {
    context.work("Reading the user", |cluster| admin_client::describe_user(cluster, name))
}

impl Account {
    fn create(&self, context: &mut Context, if_not_exists: bool) -> CommandResult {
        let name = &self.name;
        User::check_new_name(name)?;
        let creation = match find(context, name) {
            Ok(user) if if_not_exists => Creation { user, created: false },
            Ok(_) => {
                let text = format!("the user {name} exists already; `pollux user password` changes the password");
                return Err(CommandError::Failed(text));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let missing = User { name: name.clone(), credentials: Vec::new() };
                Creation { user: self.store(context, &missing)?, created: true }
            }
            Err(error) => return Err(error.into()),
        };
        context.output.show(&creation, |page| match creation.created {
            true => page.line(&format!("Created the user {name}. `pollux acl create` grants rights.")),
            false => page.line(&format!("The user {name} exists already.")),
        })
    }

    fn change_password(&self, context: &mut Context) -> CommandResult {
        let old = find(context, &self.name)?;
        let user = self.store(context, &old)?;
        context.output.show(&user, |page| page.line(&format!("Changed the password of {}.", user.name)))
    }

    fn store(&self, context: &mut Context, old: &User) -> CommandResult<User> {
        let user = old.renewed(self.mechanism, self.iterations);
        let password = self.new_password()?;
        context.work("Storing the password", |cluster| admin_client::set_password(cluster, &user, &password))?;
        Ok(user)
    }

    fn new_password(&self) -> CommandResult<Secret> {
        if let Some(path) = &self.new_password_file {
            return Ok(read_password_file(path)?);
        }
        if let Ok(password) = std::env::var(PASSWORD_VARIABLE) {
            return Ok(Secret::new(password));
        }
        if !io::stdin().is_terminal() {
            let advice = format!("or set {PASSWORD_VARIABLE}, or add --new-password-file FILE");
            return Ok(
                read_password(&mut io::stdin(), "the standard input").map_err(|error| error.with_advice(&advice))?
            );
        }
        let ask = |question: &str| {
            let failed = |error| format!("asking for the password: {error}; add --new-password-file FILE");
            rpassword::prompt_password(escape(question)).map_err(|error| CommandError::Failed(failed(error)))
        };
        let password = ask(&format!("New password of {}: ", self.name))?;
        match ask("The same again: ")? == password {
            true => Ok(Secret::new(password)),
            false => Err(CommandError::Failed("the two passwords differ, so nothing was changed".to_owned())),
        }
    }
}

impl Delete {
    fn run(self, context: &mut Context) -> CommandResult {
        let mut users = Vec::new();
        let mut existing = Vec::new();
        for name in distinct(&self.names) {
            users.push(match find(context, name) {
                Err(error) if self.if_exists && error.kind() == ErrorKind::NotFound => {
                    User { name: name.to_owned(), credentials: Vec::new() }
                }
                user => user.inspect(|_| existing.push(name))?,
            });
        }
        if !existing.is_empty() {
            context.confirm(
                self.confirmation,
                &format!("Delete {}: {}?", counted(existing.len(), "user"), existing.join(", ")),
            )?;
        }
        let delete = |cluster: &mut Cluster, user: &User| {
            admin_client::delete_user(cluster, user)?;
            Ok(Deletion { name: user.name.clone(), deleted: !user.credentials.is_empty() })
        };
        context.change_each("Deleting users", &users, delete, |deletion| deletion.sentence("user"))
    }
}
