//! `pollux produce`.

mod binary;
mod encoding;
mod format;
mod input;
mod lines;
mod receipt;
mod transfer;

use client::records::{Producer, ProducerOptions};
use client::{Cluster, ConnectionOptions, Properties};
use encoding::EncodingArgs;
use format::InputFormat;
use input::Input;
use receipt::Receipt;
use std::path::PathBuf;
use std::sync::Arc;
use terminal::{CommandError, CommandResult, OutputChoice, note, stop_flag};
use transfer::Transfer;

const EXAMPLES: &str = "\
Examples:
  echo hi | pollux produce greetings
  pollux produce orders --file orders.txt --key-separator : --header source=shop
  pollux consume orders --until end --json > orders.jsonl
  pollux produce copy --input json --file orders.jsonl --repartition
  pollux produce orders --file orders.txt --schema-registry http://127.0.0.1:8081";

#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct ProduceArgs {
    /// The topic. A broker with auto.create.topics.enable creates it if it is missing
    topic: String,
    /// Read this file [default: the standard input]
    #[arg(short, long)]
    file: Option<PathBuf>,
    #[command(flatten)]
    format: InputFormat,
    /// Skip the lines before this one, for example to go on after an error
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    from_line: u64,
    /// How to compress the batches [default: none]
    #[arg(short = 'z', long, value_name = "CODEC", value_parser = ["none", "gzip", "snappy", "lz4", "zstd"])]
    compression: Option<String>,
    /// Wait for all in-sync replicas, or only for the leader [default: all]
    #[arg(long, value_parser = ["all", "1"])]
    acks: Option<String>,
    /// Fail if the topic is missing
    #[arg(long)]
    no_create: bool,
    #[command(flatten)]
    output: OutputChoice,
    #[command(flatten)]
    encoding: EncodingArgs,
    #[command(flatten)]
    connection: ConnectionOptions,
}

impl ProduceArgs {
    pub fn run(self) -> CommandResult {
        let lines = self.format.lines()?;
        let input = Input::open(self.file.as_deref())?;
        let is_file = input.size().is_some();
        Producer::check_topic_name(&self.topic)?;
        let config = self.connection.config()?;
        let options = self.producer_options(config.properties().clone())?;
        let encoders = self.encoding.encoders(&self.topic, self.format.is_json(), config.properties())?;
        let mut cluster = Cluster::connect(&config)?;
        if !self.no_create && admin_client::auto_create_topic(&mut cluster, &self.topic)? {
            note(&format!("Created the topic {}.", self.topic));
        }
        let producer = Producer::new(&mut cluster, &self.topic, options)?;
        let stop = if input.is_typed() {
            // Each typed line gets its own confirmation, so Ctrl-C may end the process at once.
            note("Type a record on each line. Ctrl-D ends.");
            Arc::default()
        } else {
            stop_flag()?
        };
        let mut receipt = Receipt::new(&self.topic, self.from_line);
        let sent = Transfer::new(cluster, producer, &self.format, encoders, input, &mut receipt).run(
            lines,
            self.from_line,
            &stop,
        );
        let shown = self.output.show(&receipt, |page| page.line(&receipt.summary()));
        if shown.is_err() {
            // Otherwise the user would send the records again.
            note(&receipt.summary());
        }
        if sent.is_err() {
            receipt.remainder(is_file).iter().for_each(|line| note(line));
        }
        sent.map_err(CommandError::Failed).and(shown)
    }

    fn producer_options(&self, mut properties: Properties) -> client::ClientResult<ProducerOptions> {
        for (name, value) in [("compression.type", &self.compression), ("acks", &self.acks)] {
            if let Some(value) = value {
                properties.set(name, value);
            }
        }
        ProducerOptions::from_properties(properties)
    }
}
