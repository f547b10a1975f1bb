//! `cluster` runs three nodes through faults, and measures them beside three nodes of Apache Kafka.
#![forbid(unsafe_code)]

use clap::{Parser, Subcommand};
use pollux_tests::applications::{self, ExactlyOnce};
use pollux_tests::cluster::backup::{BackupFaults, Disaster};
use pollux_tests::cluster::changes::balance::Balancing;
use pollux_tests::cluster::changes::decay::Decay;
use pollux_tests::cluster::changes::growth::Growth;
use pollux_tests::cluster::changes::nearest::Nearest;
use pollux_tests::cluster::failover::{Failover, FailoverScale, SteadyCluster};
use pollux_tests::cluster::faults::{self, SHORT_TIMEOUTS, Victims};
use pollux_tests::cluster::groups::GroupRounds;
use pollux_tests::cluster::mixed::{FailingDrives, Mixed, Upgrade};
use pollux_tests::cluster::shapes::Shapes;
use pollux_tests::cluster::share::ShareRounds;
use pollux_tests::cluster::throughput::Throughput;
use pollux_tests::cluster::with_kafka::{Migration, OlderKafka, Takeover};
use pollux_tests::cluster::{
    Addressing, ClusterOptions, DriveKind, Prepared, Product, SharedCluster, SideBySide, admin_tools, commands,
    maintenance, tier_replicas,
};
use pollux_tests::node::secured_run::{Protection, SecuredRun};
use pollux_tests::{Result, jvm};
use std::process::ExitCode;

/// Tests and measures a cluster of three nodes, with three replicas and min.insync.replicas=2.
///
/// The word `then` lets a further campaign use the same cluster: `cluster --secure kills --kills 2 then mixed`.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    campaign: Campaign,
    /// What the three nodes of a test run. A measurement ignores it
    #[arg(long, global = true, value_enum, default_value = "pollux")]
    against: Product,
    /// Add a broker of Apache Kafka as node 4. It takes every second kill
    #[arg(long, global = true)]
    kafka_broker: bool,
    /// Give all listeners TLS and SCRAM, and all nodes the authorizer
    #[arg(long, global = true)]
    secure: bool,
    /// Serve clients and brokers through our own TCP. The kernels of the nodes have no route there. Needs root
    #[arg(long, global = true, value_parser = ["af_packet"])]
    over: Option<String>,
    /// Give each node of Pollux one of SPDK's targets for NVMe over TCP as each of its drives
    #[arg(long, global = true)]
    nvme_tcp: bool,
    /// Drop this percentage of all packets at random. Needs root and nft
    #[arg(long, global = true, default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=20))]
    loss: u8,
    /// The nodes have only IPv6 addresses. Needs root
    #[arg(long, global = true)]
    ipv6: bool,
    /// Name the voters in controller.quorum.voters, instead of formatting with --initial-controllers
    #[arg(long, global = true)]
    static_voters: bool,
    /// A setting of all nodes as KEY=VALUE
    #[arg(long, global = true)]
    set: Vec<String>,
    /// Records per second of the load
    #[arg(long, global = true, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Decides the faults, and the variants of the workloads
    #[arg(long, global = true, default_value_t = 1)]
    seed: u64,
}

/// A further campaign on the same cluster. The options of the cluster stand before the first `then`.
#[derive(Parser)]
#[command(name = "then", no_binary_name = true)]
struct Then {
    #[command(subcommand)]
    campaign: Campaign,
}

#[derive(Clone, Subcommand)]
enum Campaign {
    /// Run all workloads on one cluster through kills, pauses, restarts and moves
    Mixed(Mixed),
    /// Replace an older release node by node, under all workloads and with faults
    Upgrade(Upgrade),
    /// Let drives fail and return, and kill nodes while replicas move between their drives, under all workloads
    Drives(FailingDrives),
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
    /// Turn nodes of Apache Kafka with Kerberos into three of Pollux with `pollux migration`, under load
    Takeover(Takeover),
    /// Kill a broker of Pollux and its neighbours in a cluster of Kafka 3.9, under load
    #[command(name = "kafka-3.9")]
    Kafka39(OlderKafka),
    /// Destroy all nodes under load, restore their backup into a new cluster of Pollux, and let the applications go on
    Backup(Disaster),
    /// Kill backups and restores under a load of transactions, and let their stores fail
    BackupFaults(BackupFaults),
    /// Move tiered partitions between brokers that share a directory
    TierReplicas,
    /// Run Kafka's tools for the quorum, features, reassignments and elections, under load
    Tools,
    /// Read from the replica in the own rack, and move replicas with a throttle, under load
    Nearest(Nearest),
    /// Run `pollux cluster` and `pollux topic` while nodes fail
    Commands,
    /// Restart one node after the other with `pollux cluster maintenance` and `may-stop`, under load
    Maintenance,
    /// Measure for how long each fault of one node stops the clients, with the default timeouts. Needs root
    Failover(Failover),
    /// Measure how the time and the work of a failover grow with the partitions
    FailoverScale(FailoverScale),
    /// Count the false alarms of a healthy cluster under a light load, or measure its idle CPU time
    Steady(SteadyCluster),
    /// Measure records per second, CPU time and latencies
    Throughput(Throughput),
    /// Measure CPU time, latencies and disk writes under three loads with librdkafka's producers and consumers
    Shapes(Shapes),
}

impl Arguments {
    /// Whether an option changes the network or the drives.
    fn has_equipment(&self) -> bool {
        self.over.is_some() || self.nvme_tcp || self.loss > 0
    }

    fn namespaces(&self) -> Option<Addressing> {
        match self.campaign {
            Campaign::Addresses { .. } if self.ipv6 => Some(Addressing::NamesOnIpv6),
            Campaign::Addresses { .. } => Some(Addressing::NamesOnIpv4),
            _ if self.ipv6 => Some(Addressing::Ipv6),
            Campaign::Drives(FailingDrives { guest: true, .. }) | Campaign::Cuts { .. } | Campaign::Failover(_) => {
                Some(Addressing::Ipv4)
            }
            _ => (self.over.is_some() || self.loss > 0).then_some(Addressing::Ipv4),
        }
    }
}

impl Campaign {
    /// Returns whether the settings, the topics and the load of an earlier campaign leave this one's checks valid.
    fn can_follow(&self, earlier: &Campaign) -> bool {
        use Campaign::*;
        match self {
            Application { .. } | Groups(_) => matches!(earlier, Commands),
            Kills { .. } => matches!(earlier, Commands | Cuts { .. }),
            Share(_) => matches!(earlier, Commands | Groups(_)),
            Tools | Decay(_) | Maintenance => matches!(earlier, Commands | Kills { .. }),
            Nearest(_) => matches!(earlier, Commands | Kills { .. } | Tools | Decay(_)),
            Mixed(_) => matches!(earlier, Commands | Cuts { .. } | Kills { .. } | Tools | Nearest(_)),
            Drives(_) => matches!(earlier, Nearest(_)),
            _ => false,
        }
    }

    /// Adds the campaign's settings to the options of a shared cluster.
    fn prepare(self, options: &mut ClusterOptions, seed: u64) -> Result<Prepared> {
        let victims = Victims::new(seed);
        Ok(match self {
            Campaign::Mixed(mixed) => mixed.prepare(options, seed)?,
            Campaign::Drives(drives) => drives.prepare(options, seed)?,
            Campaign::Upgrade(upgrade) => upgrade.prepare(options, seed)?,
            Campaign::Kills { kills, all_at_once } => Box::new(move |shared| {
                let mut loaded = shared.under_load()?.with_all_roles()?;
                loaded.kill_nodes(kills, victims)?;
                (0..all_at_once).try_for_each(|_| loaded.kill_all())?;
                loaded.restart_in_turn()
            }),
            Campaign::Cuts { one_way } => {
                Box::new(move |shared| shared.under_load()?.with_all_roles()?.cut_links(one_way))
            }
            Campaign::Addresses { rounds, .. } => {
                Box::new(move |shared| shared.under_load()?.with_all_roles()?.restart_at_other_addresses(rounds))
            }
            Campaign::Application { which, kills } => {
                let settings = applications::broker_settings();
                options.settings.extend(settings.iter().map(|(name, value)| format!("{name}={value}")));
                Box::new(move |shared| faults::application(&mut shared.cluster, which, kills, victims))
            }
            Campaign::Decay(decay) => {
                options.settings.extend(Decay::settings());
                Box::new(move |shared| decay.run(shared, seed))
            }
            Campaign::Groups(rounds) => {
                options.settings.extend(GroupRounds::settings());
                Box::new(move |shared| rounds.run(&mut shared.cluster, seed))
            }
            Campaign::Share(rounds) => {
                options.settings.extend(ShareRounds::settings());
                Box::new(move |shared| rounds.run(&mut shared.cluster, seed))
            }
            Campaign::Nearest(nearest) => {
                options.has_racks = true;
                options.settings.push(Nearest::SELECTOR.to_owned());
                Box::new(move |shared| nearest.run(shared.under_load()?))
            }
            Campaign::Tools => Box::new(|shared| admin_tools::run(shared.under_load()?)),
            Campaign::Maintenance => Box::new(|shared| maintenance::run(shared.under_load()?.with_all_roles()?)),
            Campaign::Commands => Box::new(|shared| commands::run(&mut shared.cluster)),
            _ => unreachable!("the other campaigns start their own nodes"),
        })
    }
}

fn options(arguments: &Arguments, product: Product) -> ClusterOptions {
    let mut options = ClusterOptions::of(product);
    options.kafka_broker = arguments.kafka_broker;
    options.static_voters = arguments.static_voters;
    options.namespaces = arguments.namespaces();
    options.has_cards = arguments.over.is_some() && product == Product::Pollux;
    options.drive_kind = if arguments.nvme_tcp { DriveKind::NvmeTcp } else { DriveKind::Folder };
    options.loss_percent = arguments.loss;
    match arguments.campaign {
        Campaign::Failover(_) | Campaign::FailoverScale(_) | Campaign::Steady(_) => {
            options.jvm_options = jvm::kafka_options();
            // Kafka's defaults. The short intervals of the tests would keep a broker with many partitions busy.
            options.settings.push("log.retention.check.interval.ms=300000".to_owned());
            options.settings.push("transaction.abort.timed.out.transaction.cleanup.interval.ms=10000".to_owned());
        }
        Campaign::Throughput(Throughput { flush, .. }) => {
            options.jvm_options = jvm::kafka_options();
            options.settings.extend((!flush).then(|| "durability=cache".to_owned()));
        }
        Campaign::Shapes(Shapes { flush, .. }) => {
            options.jvm_options = jvm::kafka_options();
            options.settings.extend((!flush).then(|| "durability=cache".to_owned()));
            options.settings.push("log.retention.check.interval.ms=300000".to_owned());
            options.pollux_settings.extend(["cores=1", "size=4GiB", "lane_ring=256MiB"].map(str::to_owned));
        }
        // On a small machine, new JVMs with TLS would miss the short timeouts.
        Campaign::Migration(_) | Campaign::Takeover(_) => {
            options.settings.push("broker.heartbeat.interval.ms=500".to_owned())
        }
        // A short replica lag would hide a follower that cannot find its leader.
        Campaign::Addresses { .. } => {}
        _ => options.settings.extend(SHORT_TIMEOUTS.map(str::to_owned)),
    }
    options.settings.extend(arguments.set.iter().cloned());
    options
}

fn run_on_one_cluster(arguments: &Arguments, campaigns: Vec<Campaign>) -> Result<()> {
    let mut options = options(arguments, arguments.against);
    let prepared = campaigns.into_iter().map(|campaign| campaign.prepare(&mut options, arguments.seed));
    let prepared = prepared.collect::<Result<Vec<_>>>()?;
    // The user's settings also win over those of the campaigns.
    options.settings.extend(arguments.set.iter().cloned());
    SharedCluster::run(&options, arguments.rate, |shared| {
        shared.cluster.client_rack = options.has_racks.then_some(Nearest::RACK);
        prepared.into_iter().try_for_each(|campaign| campaign(shared).and_then(|()| shared.cluster.recover()))
    })
}

fn ensure_possible(arguments: &Arguments, campaigns: &[Campaign]) -> Result<()> {
    use Campaign::*;
    for (at, campaign) in campaigns.iter().enumerate() {
        if let Some(earlier) = campaigns[..at].iter().position(|earlier| !campaign.can_follow(earlier)) {
            let pair = format!("campaign {} cannot follow campaign {}", at + 1, earlier + 1);
            return Err(format!("{pair} on one cluster: tests/CLUSTERS.md lists the orders that work").into());
        }
        let is_measurement = matches!(campaign, Failover(_) | FailoverScale(_) | Steady(_) | Throughput(_) | Shapes(_));
        let has_fixed_security = matches!(
            campaign,
            Application { .. }
                | Growth(_)
                | Migration(_)
                | Takeover(_)
                | Kafka39(_)
                | TierReplicas
                | Backup(_)
                | BackupFaults(_)
        );
        if arguments.secure && (is_measurement || has_fixed_security) {
            return Err("--secure does not work with this campaign: tests/CLUSTERS.md lists those that take it".into());
        }
        if matches!(campaign, Drives(_)) && arguments.against == Product::Kafka {
            return Err(
                "drives needs voters of Pollux, because Kafka does not fill the replicas of a failed drive".into()
            );
        }
        let is_plain = !(arguments.has_equipment() || arguments.secure || arguments.ipv6 || at > 0);
        if matches!(campaign, Drives(FailingDrives { guest: true, .. })) && !is_plain {
            return Err("--guest works with no earlier campaign, and no option for networks, drives or security".into());
        }
        let takes_equipment =
            matches!(campaign, Mixed(_) | Drives(_) | Kills { .. } | Cuts { .. } | Groups(_) | Share(_));
        if arguments.has_equipment() && !takes_equipment {
            return Err(
                "--over, --nvme-tcp and --loss work only with mixed, drives, kills, cuts, groups and share".into()
            );
        }
        if arguments.ipv6 && !takes_equipment && !matches!(campaign, Addresses { .. }) {
            return Err("--ipv6 works only with addresses, mixed, drives, kills, cuts, groups and share".into());
        }
    }
    Ok(())
}

fn run(arguments: &Arguments, campaigns: Vec<Campaign>) -> Result<()> {
    ensure_possible(arguments, &campaigns)?;
    let is_on_loopback = arguments.namespaces().is_none();
    let _client_file =
        arguments.secure.then(|| SecuredRun::begin(Protection::TlsAndLogins, is_on_loopback)).transpose()?;
    let both = || SideBySide::start(|product| options(arguments, product));
    match arguments.campaign {
        Campaign::Balance(size) => size.run(&options(arguments, Product::Pollux), arguments.rate, arguments.seed),
        Campaign::Growth(growth) => growth.run(options(arguments, Product::Pollux), arguments.rate),
        Campaign::Migration(migration) => migration.run(options(arguments, Product::Kafka), arguments.rate),
        Campaign::Takeover(takeover) => takeover.run(options(arguments, Product::Kafka), arguments.rate),
        Campaign::Kafka39(older) => older.run(&options(arguments, Product::Kafka), arguments.rate),
        Campaign::Backup(disaster) => disaster.run(options(arguments, arguments.against)),
        Campaign::BackupFaults(faults) => faults.run(&options(arguments, arguments.against), arguments.seed),
        Campaign::TierReplicas => tier_replicas::run(options(arguments, arguments.against)),
        Campaign::Failover(ref failover) => failover.measure(|product| options(arguments, product)),
        Campaign::FailoverScale(ref scale) => scale.measure(options(arguments, Product::Pollux)),
        Campaign::Steady(steady) => steady.run(&options(arguments, Product::Pollux)),
        Campaign::Throughput(throughput) => throughput.measure(&mut both()?),
        Campaign::Shapes(shapes) => shapes.measure(&mut both()?),
        _ => run_on_one_cluster(arguments, campaigns),
    }
}

fn main() -> ExitCode {
    let words = Vec::from_iter(std::env::args_os());
    let mut parts = words.split(|word| word == "then");
    let arguments = Arguments::parse_from(parts.next().unwrap_or_default());
    let later = parts.map(|part| Then::parse_from(part).campaign);
    match run(&arguments, [arguments.campaign.clone()].into_iter().chain(later).collect()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(fault) => {
            println!("{fault}\nFAILED; with POLLUX_KEEP=1, the logs and the data stay in the temporary folder");
            ExitCode::FAILURE
        }
    }
}
