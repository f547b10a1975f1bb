//! `pollux quota`.

use super::context::Context;
use admin_client::{EntityQuota, QuotaOwner};
use base::SortedMap;
use clap::ArgGroup;
use clap::builder::NonEmptyStringValueParser;
use serde::Serialize;
use std::net::IpAddr;
use terminal::{CommandError, CommandResult, Confirmation, Table, format_size, note, optional, parse_size};

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";
const PRODUCER_RATE: &str = "producer_byte_rate";
const CONSUMER_RATE: &str = "consumer_byte_rate";
const REQUEST_SHARE: &str = "request_percentage";
const MUTATION_RATE: &str = "controller_mutation_rate";
const CONNECTION_RATE: &str = "connection_creation_rate";
const LIMITS: [&str; 5] = [PRODUCER_RATE, CONSUMER_RATE, REQUEST_SHARE, MUTATION_RATE, CONNECTION_RATE];
/// Stands in a table for the default, as in Kafka's tools.
const DEFAULT: &str = "<default>";

#[derive(clap::Args, Debug)]
pub struct QuotaArgs {
    #[command(subcommand)]
    command: QuotaCommand,
    #[command(flatten)]
    context: Context,
}

#[derive(clap::Subcommand, Debug)]
enum QuotaCommand {
    /// List all quotas, or those that name a user, a client id or an address.
    #[command(
        after_help = "Examples:\n  pollux quota list\n  pollux quota list alice\n  pollux quota list --default-ip"
    )]
    List(Owner),
    /// Set limits of a quota, and keep its others. Each broker applies them on its own.
    Set(Set),
    /// Delete a quota, or some of its limits.
    Delete(Delete),
}

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("address").conflicts_with_all(["name", "default_user", "client_id", "default_client_id"]))]
struct Owner {
    /// The user whom the quota limits. The option --user names the one who logs in.
    #[arg(value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    name: Option<String>,
    /// Each user that has no quota of its own.
    #[arg(long, conflicts_with = "name")]
    default_user: bool,
    /// The clients with this client.id. Beside a user, only those of that user.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    client_id: Option<String>,
    /// Each client id that has no quota of its own.
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// The connections from this IP address.
    #[arg(long, value_name = "ADDRESS", group = "address")]
    ip: Option<String>,
    /// Each IP address that has no quota of its own.
    #[arg(long, group = "address")]
    default_ip: bool,
}

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("limits").required(true).multiple(true), after_help = "Examples:
  pollux quota set alice --producer-byte-rate 10MiB --consumer-byte-rate 50MiB
  pollux quota set --default-user --request-percentage 200
  pollux quota set alice --client-id importer --producer-byte-rate 1MiB
  pollux quota set --default-ip --connection-creation-rate 20")]
struct Set {
    #[command(flatten)]
    owner: Owner,
    /// The bytes that it may write in a second.
    #[arg(long, value_name = "SIZE", value_parser = parse_byte_rate, group = "limits")]
    producer_byte_rate: Option<f64>,
    /// The bytes that it may read in a second.
    #[arg(long, value_name = "SIZE", value_parser = parse_byte_rate, group = "limits")]
    consumer_byte_rate: Option<f64>,
    /// The time for its requests. 100 is one thread.
    #[arg(long, value_name = "PERCENT", value_parser = parse_positive, group = "limits")]
    request_percentage: Option<f64>,
    /// The partitions that it may create or delete in a second.
    #[arg(long, value_name = "NUMBER", value_parser = parse_positive, group = "limits")]
    controller_mutation_rate: Option<f64>,
    /// The connections that an address may open in a second. It is the only limit of an address.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..), group = "limits")]
    connection_creation_rate: Option<i32>,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "Examples:
  pollux quota delete alice
  pollux quota delete --default-client-id --limit producer_byte_rate --if-exists")]
struct Delete {
    #[command(flatten)]
    owner: Owner,
    /// Only these limits, separated by commas.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = LIMITS)]
    limit: Vec<String>,
    /// Succeed if there is nothing to delete.
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Deleted {
    /// With the limits that are gone.
    #[serde(flatten)]
    quota: EntityQuota,
    deleted: bool,
}

fn parse_byte_rate(text: &str) -> Result<f64, String> {
    let rate = parse_size(text.trim_end_matches("/s")).ok().filter(|rate| *rate > 0);
    rate.map(|rate| rate as f64).ok_or_else(|| "write a size above 0 and below 8000PiB, such as 10MiB".to_owned())
}

fn parse_positive(text: &str) -> Result<f64, String> {
    let number = text.trim_end_matches('%').parse().ok();
    number.filter(|it: &f64| it.is_finite() && *it > 0.0).ok_or_else(|| "write a number above 0".to_owned())
}

impl QuotaArgs {
    pub fn run(mut self) -> CommandResult {
        match self.command {
            QuotaCommand::List(owner) => list(&mut self.context, &owner.parts()),
            QuotaCommand::Set(set) => set.run(&mut self.context),
            QuotaCommand::Delete(delete) => delete.run(&mut self.context),
        }
    }
}

impl Owner {
    fn parts(&self) -> QuotaOwner {
        let parts = [
            (USER, &self.name, self.default_user),
            (CLIENT_ID, &self.client_id, self.default_client_id),
            (IP, &self.ip, self.default_ip),
        ];
        let named = parts.into_iter().filter(|(_, name, is_default)| name.is_some() || *is_default);
        named.map(|(kind, name, _)| (kind.to_owned(), name.clone())).collect()
    }

    fn required(&self) -> CommandResult<QuotaOwner> {
        let advice = "name a user, --client-id, --ip or a default; --user only names the user who logs in";
        Some(self.parts()).filter(|parts| !parts.is_empty()).ok_or_else(|| CommandError::Usage(advice.to_owned()))
    }

    /// A broker would store such a quota, but no client would ever have it.
    fn ensure_effective(&self) -> CommandResult {
        let refuse = |text: String| Err(CommandError::Usage(text));
        for (kind, name) in self.parts() {
            match name.as_deref() {
                Some("*" | DEFAULT) => return refuse(format!("a name is no pattern; write --default-{kind}")),
                Some(name) if kind == IP && name.parse::<IpAddr>().is_err() => {
                    return refuse(format!("{name} is no IP address; write one such as 10.0.0.7, without a mask"));
                }
                Some(name) if kind == USER && name.starts_with("User:") => {
                    return refuse(format!("a quota names a user without its type; write {}", &name["User:".len()..]));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Such as `the user alice with the default client-id`.
fn described(owner: &QuotaOwner) -> String {
    let parts = owner.iter().rev().map(|(kind, name)| match name {
        Some(name) => format!("the {kind} {name}"),
        None => format!("the default {kind}"),
    });
    parts.collect::<Vec<_>>().join(" with ")
}

/// One row for each limit.
fn table(quotas: &[EntityQuota]) -> Table {
    let mut table = Table::new(&["USER", "CLIENT-ID", "IP", "LIMIT", "VALUE"]);
    for EntityQuota { entity, limits } in quotas {
        let cell = |kind: &str| optional(entity.get(kind).map(|name| name.as_deref().unwrap_or(DEFAULT)));
        for (name, value) in limits {
            let value = match name.as_str() {
                PRODUCER_RATE | CONSUMER_RATE => format!("{}/s", format_size(*value as u64)),
                REQUEST_SHARE => format!("{value}%"),
                _ => format!("{value}/s"),
            };
            table.row(&[&cell(USER), &cell(CLIENT_ID), &cell(IP), name, &value]);
        }
    }
    table
}

fn list(context: &mut Context, wanted: &QuotaOwner) -> CommandResult {
    let mut quotas = context.work("Reading the quotas", admin_client::list_quotas)?;
    quotas.retain(|quota| wanted.iter().all(|(kind, name)| quota.entity.get(kind) == Some(name)));
    context.output.show(&quotas, |page| match quotas.is_empty() {
        true => note("No quota was found. `pollux quota set` makes one."),
        false => page.table(table(&quotas)),
    })
}

impl Set {
    fn run(self, context: &mut Context) -> CommandResult {
        let entity = self.owner.required()?;
        self.owner.ensure_effective()?;
        let given = [
            (PRODUCER_RATE, self.producer_byte_rate),
            (CONSUMER_RATE, self.consumer_byte_rate),
            (REQUEST_SHARE, self.request_percentage),
            (MUTATION_RATE, self.controller_mutation_rate),
            (CONNECTION_RATE, self.connection_creation_rate.map(f64::from)),
        ];
        let limits: SortedMap<String, f64> =
            given.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
        if limits.keys().any(|name| (name == CONNECTION_RATE) != entity.contains_key(IP)) {
            let text = "--connection-creation-rate is only for addresses, and they have no other limit";
            return Err(CommandError::Usage(text.to_owned()));
        }
        let changes = limits.iter().map(|(name, value)| (name.clone(), Some(*value))).collect();
        context.work("Setting the quota", |cluster| admin_client::change_quota(cluster, &entity, &changes))?;
        let quota = EntityQuota { entity, limits };
        context.output.show(&quota, |page| page.table(table(std::slice::from_ref(&quota))))
    }
}

impl Delete {
    fn run(self, context: &mut Context) -> CommandResult {
        let entity = self.owner.required()?;
        let owner = described(&entity);
        let quotas = context.work("Reading the quotas", admin_client::list_quotas)?;
        let mut limits =
            quotas.into_iter().find(|quota| quota.entity == entity).map(|it| it.limits).unwrap_or_default();
        limits.retain(|name, _| self.limit.is_empty() || self.limit.contains(name));
        let absent = match self.limit.iter().find(|name| !limits.contains_key(*name)) {
            Some(name) => Some(name.as_str()),
            None => limits.is_empty().then_some("quota"),
        };
        if let Some(absent) = absent.filter(|_| !self.if_exists) {
            return Err(CommandError::Failed(format!("{owner} has no {absent}; see `pollux quota list`")));
        }
        let names = limits.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
        if !limits.is_empty() {
            context.confirm(self.confirmation, &format!("Delete {names} of {owner}?"))?;
            let changes = limits.keys().map(|name| (name.clone(), None)).collect();
            context.work("Deleting the quota", |cluster| admin_client::change_quota(cluster, &entity, &changes))?;
        }
        let result = Deleted { deleted: !limits.is_empty(), quota: EntityQuota { entity, limits } };
        context.output.show(&result, |page| match result.deleted {
            true => page.line(&format!("Deleted {names} of {owner}.")),
            false => page.line(&format!("There is nothing to delete for {owner}.")),
        })
    }
}
