//! `pollux consume`.

mod decoding;
mod filter;
mod format;
mod in_group;
mod printer;
mod pump;
mod selection;
mod stalls;

use client::records::GroupMember;
use client::{Cluster, ConnectionOptions};
use decoding::DecodingArgs;
use filter::Filter;
use format::OutputFormat;
use in_group::GroupReading;
use printer::Printer;
use pump::Pump;
use selection::{Offsets, Selection, SelectionArgs};
use std::time::{Duration, Instant};
use terminal::{CommandError, CommandResult, POSITION_HELP, stop_flag};

/// How often a consumer without a group looks for new partitions.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);
const EXAMPLES: &str = "\
Examples:
  pollux consume greetings
  pollux consume orders --from end-10 --until end --keys --metadata
  pollux consume orders --group billing --json
  pollux consume orders --schema-registry http://127.0.0.1:8081 --filter alice";

#[derive(clap::Args, Debug)]
#[command(after_help = format!("{POSITION_HELP}\n\n{EXAMPLES}"))]
pub struct ConsumeArgs {
    #[command(flatten)]
    selection: SelectionArgs,
    /// Stop after so many records
    #[arg(short = 'n', long, value_name = "NUMBER")]
    count: Option<u64>,
    /// Print only the records that have this text in their key, their value or a header, in any case
    #[arg(long, value_name = "TEXT", value_parser = Filter::parse)]
    filter: Option<Filter>,
    /// Share the partitions with the other members of this consumer group, and commit what is printed
    #[arg(short, long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: Option<String>,
    #[command(flatten)]
    format: OutputFormat,
    #[command(flatten)]
    decoding: DecodingArgs,
    #[command(flatten)]
    connection: ConnectionOptions,
}

impl ConsumeArgs {
    pub fn run(self) -> CommandResult {
        let config = self.connection.config()?;
        let member =
            self.group.map(|name| GroupMember::new(&name, &self.selection.topics, config.properties().clone()));
        let member = member.transpose()?;
        let decoders = self.decoding.decoders(config.properties())?;
        let printer = Printer::new(self.format).map_err(CommandError::Output)?;
        let mut cluster = Cluster::connect(&config)?;
        let selection = self.selection.resolve(&mut cluster)?;
        let stop = stop_flag()?;
        let mut pump = Pump::new(printer, decoders, self.filter, self.count, selection.has_end(), &stop);
        match member {
            Some(member) => GroupReading::new(cluster, member).run(&selection, &mut pump, &stop)?,
            None => read_alone(cluster, selection, &mut pump)?,
        }
        pump.verdict()
    }
}

fn read_alone(mut cluster: Cluster, mut selection: Selection, pump: &mut Pump<'_>) -> CommandResult {
    let mut reader = selection.reader(&selection.partitions(), &Offsets::new());
    let mut last_watch = Instant::now();
    while !pump.is_done(&reader) {
        pump.step(&mut cluster, &mut reader)?;
        if !selection.has_end() && last_watch.elapsed() >= WATCH_INTERVAL {
            selection.add_new_partitions(&mut cluster, &mut reader);
            last_watch = Instant::now();
        }
    }
    pump.finish(reader);
    Ok(())
}
