//! `cluster` runs three nodes through faults, and measures them beside three nodes of Apache Kafka.
#![forbid(unsafe_code)]

use clap::{Parser, Subcommand};
use pollux_tests::applications::{self, ExactlyOnce};
use pollux_tests::cluster::changes::balance::Balancing;
use pollux_tests::cluster::changes::decay::Decay;
use pollux_tests::cluster::changes::growth::Growth;
use pollux_tests::cluster::changes::nearest::Nearest;
use pollux_tests::cluster::faults::{self, LoadedCluster, SHORT_TIMEOUTS, Victims};
use pollux_tests::cluster::groups::GroupRounds;
use pollux_tests::cluster::mixed::{Migration, OlderKafka};
use pollux_tests::cluster::share::ShareRounds;
use pollux_tests::cluster::throughput::Throughput;
use pollux_tests::cluster::{
    Addressing, Cluster, ClusterOptions, Product, SideBySide, admin_tools, commands, failover, tier_replicas,
};
use pollux_tests::node::secured_run::{Protection, SecuredRun};
use pollux_tests::{Result, jvm};
use std::process::ExitCode;

/// Tests and measures a cluster of three nodes, with three replicas and min.insync.replicas=2.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    campaign: Campaign,
    /// What the three nodes of a test run. A measurement always runs both
    #[arg(long, global = true, value_enum, default_value = "pollux")]
    against: Product,
    /// Add a broker of Apache Kafka as node 4. It takes every second kill
    #[arg(long, global = true)]
    kafka_broker: bool,
    /// Give all listeners TLS and SCRAM, and all nodes the authorizer. For kills, cuts, addresses and tools
    #[arg(long, global = true)]
    secure: bool,
    /// Name the voters in controller.quorum.voters, instead of formatting with --initial-controllers
    #[arg(long, global = true)]
    static_voters: bool,
    /// A setting of all nodes as KEY=VALUE
    #[arg(long, global = true)]
    set: Vec<String>,
    /// Records per second of the load
    #[arg(long, global = true, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Decides which nodes are killed
    #[arg(long, global = true, default_value_t = 1)]
    seed: u64,
}

#[derive(Clone, Copy, Subcommand)]
enum Campaign {
    /// Kill random nodes under load, then all at once, and then restart one after the other
    Kills {
        #[arg(long, default_value_t = 100)]
        kills: u32,
        /// How often all nodes are killed at once
        #[arg(long, default_value_t = 3)]
        all_at_once: u32,
    },
    /// Cut every combination of links between three network namespaces, under load. Needs root
    Cuts {
        /// Also cut links in only one direction: 63 combinations instead of 7
        #[arg(long)]
        one_way: bool,
    },
    /// Restart nodes with host names in turn, each time at a new address or at that of another node. Needs root
    Addresses {
        /// How often each node restarts
        #[arg(long, default_value_t = 20)]
        rounds: u8,
        /// The nodes have only IPv6 addresses
        #[arg(long)]
        ipv6: bool,
    },
    /// Kill nodes beneath an application with transactions
    Application {
        #[arg(value_enum)]
        which: ExactlyOnce,
        #[arg(long, default_value_t = 20)]
        kills: u32,
    },
    /// Damage random blocks of one node under load, and wait until the cluster has repaired them
    Decay(Decay),
    /// Give a fourth broker its share under load, drain it, and let the controller do both
    Balance(Balancing),
    /// Migrate groups under load, and move or kill their coordinator during rebalances
    Groups(GroupRounds),
    /// Move, pause or kill the leaders and coordinators of share groups
    Share(ShareRounds),
    /// Grow an old lone node to three, or raise --static-voters. Then change voters, wipe a node and replace a device
    Growth(Growth),
    /// Turn three secured nodes of Apache Kafka into three of Pollux and back, under load
    Migration(Migration),
    /// Kill a broker of Pollux and its neighbours in a cluster of Kafka 3.9, under load
    #[command(name = "kafka-3.9")]
    Kafka39(OlderKafka),
    /// Move tiered partitions between brokers that share a directory
    TierReplicas,
    /// Run Kafka's tools for the quorum, features, reassignments and elections, under load
    Tools,
    /// Read from the replica in the own rack, and move replicas with a throttle, under load
    Nearest(Nearest),
    /// Run `pollux cluster` and `pollux topic` while nodes fail
    Commands,
    /// Measure the time from a failure to the first acknowledged record, with the default timeouts
    Failover {
        #[arg(long, default_value_t = 1000)]
        partitions: i32,
        /// Failures of each kind in each cluster
        #[arg(long, default_value_t = 3)]
        pairs: usize,
    },
    /// Measure records per second, CPU time and latencies
    Throughput(Throughput),
}

impl Campaign {
    fn namespaces(self) -> Option<Addressing> {
        match self {
            Campaign::Cuts { .. } => Some(Addressing::Ipv4),
            Campaign::Addresses { ipv6: false, .. } => Some(Addressing::NamesOnIpv4),
            Campaign::Addresses { ipv6: true, .. } => Some(Addressing::NamesOnIpv6),
            _ => None,
        }
    }
}

fn options(arguments: &Arguments, product: Product) -> ClusterOptions {
    let mut options = ClusterOptions::of(product);
    options.kafka_broker = arguments.kafka_broker;
    options.static_voters = arguments.static_voters;
    options.namespaces = arguments.campaign.namespaces();
    match arguments.campaign {
        Campaign::Failover { .. } | Campaign::Throughput(_) => options.jvm_options = jvm::kafka_options(),
        // On a small machine, new JVMs with TLS would miss the short timeouts.
        Campaign::Migration(_) => options.settings.push("broker.heartbeat.interval.ms=500".to_owned()),
        // A short replica lag would hide a follower that cannot find its leader.
        Campaign::Addresses { .. } => {}
        _ => options.settings.extend(SHORT_TIMEOUTS.map(str::to_owned)),
    }
    if let Campaign::Groups(_) = arguments.campaign {
        options.settings.extend(GroupRounds::settings());
    }
    if let Campaign::Decay(_) = arguments.campaign {
        options.settings.extend(Decay::settings());
    }
    if let Campaign::Share(_) = arguments.campaign {
        options.settings.extend(ShareRounds::settings());
    }
    if let Campaign::Application { .. } = arguments.campaign {
        options.settings.extend(applications::broker_settings().iter().map(|(name, value)| format!("{name}={value}")));
    }
    if let Campaign::Failover { .. } = arguments.campaign {
        // Kafka's default. The short interval of the tests would keep a broker with many partitions busy.
        options.settings.push("log.retention.check.interval.ms=300000".to_owned());
    }
    if let Campaign::Throughput(Throughput { flush: false, .. }) = arguments.campaign {
        options.settings.push("durability=cache".to_owned());
    }
    options.settings.extend(arguments.set.iter().cloned());
    options
}

fn with_cluster(arguments: &Arguments, test: impl FnOnce(&mut Cluster) -> Result<()>) -> Result<()> {
    let mut cluster = Cluster::start_new(&options(arguments, arguments.against))?;
    test(&mut cluster).map_err(|fault| cluster.explain(&fault))
}

fn under_load(arguments: &Arguments, faults: impl FnOnce(&mut LoadedCluster<'_>) -> Result<()>) -> Result<()> {
    with_cluster(arguments, |cluster| LoadedCluster::run(cluster, arguments.rate, faults))
}

fn run(arguments: &Arguments) -> Result<()> {
    if arguments.secure
        && !matches!(
            arguments.campaign,
            Campaign::Kills { .. } | Campaign::Cuts { .. } | Campaign::Addresses { .. } | Campaign::Tools
        )
    {
        return Err("--secure works with kills, cuts, addresses and tools".into());
    }
    let is_on_loopback = arguments.campaign.namespaces().is_none();
    let _client_file =
        arguments.secure.then(|| SecuredRun::begin(Protection::TlsAndLogins, is_on_loopback)).transpose()?;
    let victims = Victims::new(arguments.seed);
    let both = || SideBySide::start(|product| options(arguments, product));
    match arguments.campaign {
        Campaign::Kills { kills, all_at_once } => under_load(arguments, |loaded| {
            loaded.kill_nodes(kills, victims)?;
            (0..all_at_once).try_for_each(|_| loaded.kill_all())?;
            loaded.restart_in_turn()
        }),
        Campaign::Cuts { one_way } => under_load(arguments, |loaded| loaded.cut_links(one_way)),
        Campaign::Addresses { rounds, .. } => under_load(arguments, |loaded| loaded.restart_at_other_addresses(rounds)),
        Campaign::Application { which, kills } => {
            with_cluster(arguments, |cluster| faults::application(cluster, which, kills, victims))
        }
        Campaign::Decay(decay) => with_cluster(arguments, |cluster| decay.run(cluster, arguments.rate, arguments.seed)),
        Campaign::Balance(size) => size.run(&options(arguments, Product::Pollux), arguments.rate, arguments.seed),
        Campaign::Groups(rounds) => with_cluster(arguments, |cluster| rounds.run(cluster, arguments.seed)),
        Campaign::Share(rounds) => with_cluster(arguments, |cluster| rounds.run(cluster, arguments.seed)),
        Campaign::Growth(growth) => growth.run(options(arguments, Product::Pollux), arguments.rate),
        Campaign::Migration(migration) => migration.run(options(arguments, Product::Kafka), arguments.rate),
        Campaign::Kafka39(older) => older.run(&options(arguments, Product::Kafka), arguments.rate),
        Campaign::TierReplicas => tier_replicas::run(options(arguments, arguments.against)),
        Campaign::Tools => with_cluster(arguments, |cluster| admin_tools::run(cluster, arguments.rate)),
        Campaign::Nearest(nearest) => nearest.run(&options(arguments, arguments.against), arguments.rate),
        Campaign::Commands => with_cluster(arguments, commands::run),
        Campaign::Failover { partitions, pairs } => failover::measure(&mut both()?, partitions, pairs),
        Campaign::Throughput(throughput) => throughput.measure(&mut both()?),
    }
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(fault) => {
            println!("{fault}\nFAILED; with POLLUX_KEEP=1, the logs and the data stay in the temporary folder");
            ExitCode::FAILURE
        }
    }
}
