//! Runs one seed of the simulation, or many.

use clap::{Args, Parser};
use pollux_sim::{
    Campaign, Feature, IdleFollower, MistakeSearch, ModelOptions, Preset, SimOutcome, play_seeds, run_cluster_seed,
    run_latency_model, without_panic,
};
use std::hash::{BuildHasher, RandomState};
use std::io::IsTerminal;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::process::ExitCode;
use workloads::Violation;

/// So many digits of a commit's hash make a seed.
const HASH_DIGITS: usize = 8;

/// Runs Pollux on simulated devices, networks and clocks. Without a preset, it runs one data plane alone.
#[derive(Parser)]
struct Arguments {
    /// The first seed: a number, or the hash of a commit. Without a preset, from 12000000000 on, clients use TCP over
    /// a simulated port
    #[arg(long, default_value = "1", value_parser = parse_seed)]
    seed: u64,
    /// Begin at a random seed
    #[arg(long, conflicts_with = "seed")]
    fresh: bool,
    /// The number of seeds
    #[arg(long, default_value_t = 1)]
    count: u64,
    /// The number of seeds that run at the same time
    #[arg(long, default_value = "1", conflicts_with_all = ["verbose", "find"])]
    jobs: NonZeroUsize,
    /// Steps of each seed without a preset
    #[arg(long, default_value_t = 20_000, conflicts_with = "preset")]
    steps: u64,
    /// Run without faults
    #[arg(long, conflicts_with = "preset")]
    plain: bool,
    /// Run each seed twice and compare the traces
    #[arg(long)]
    twice: bool,
    /// Make this deliberate mistake, and stop at the first seed that finds it
    #[arg(long, value_name = "MISTAKE", requires = "preset", value_parser = MistakeSearch::named)]
    find: Option<MistakeSearch>,
    /// Print the log
    #[arg(long)]
    verbose: bool,
    /// With --verbose and a preset: also print every request, response and link message
    #[arg(long)]
    messages: bool,
    /// For `instructions --many-cores`: start an idle node, and run as many empty turns as each line of the input says
    #[arg(long, num_args = 2, value_names = ["CORES", "PEERS"], value_parser = clap::value_parser!(u16).range(2..=64))]
    empty_turns: Vec<u16>,
    /// Print the latency of acks=all in a model of three hosts with ports and fast drives
    #[arg(long, conflicts_with_all = ["preset", "plain", "twice", "empty_turns"])]
    latency_model: bool,
    #[command(flatten, next_help_heading = "Presets")]
    flags: PresetFlags,
    #[command(flatten, next_help_heading = "With --latency-model")]
    model: ModelOptions,
}

#[derive(Args)]
#[group(id = "preset", multiple = false)]
struct PresetFlags {
    /// A cluster with the features that the seed draws
    #[arg(long)]
    mixed: bool,
    /// A cluster with these features, separated by commas
    #[arg(long, value_delimiter = ',')]
    features: Vec<Feature>,
    /// A cluster with faults that aim at replication
    #[arg(long)]
    cluster: bool,
    /// Transactions on one node
    #[arg(long)]
    transactions: bool,
    /// Classic, consumer and streams groups on one or three nodes
    #[arg(long)]
    groups: bool,
    /// Share groups on one or three nodes
    #[arg(long)]
    share: bool,
    /// A cluster with tiered storage
    #[arg(long)]
    tier: bool,
    /// A cluster whose voters change, and whose devices decay or are lost
    #[arg(long)]
    upkeep: bool,
    /// A cluster whose nodes have several drives, which fail while replicas move between them
    #[arg(long)]
    drives: bool,
    /// A cluster that loses two of its three voters, and recovers its quorum
    #[arg(long)]
    lost_majority: bool,
}

impl PresetFlags {
    fn preset(&self) -> Option<Preset> {
        let presets = [
            self.mixed.then_some(Preset::Mixed),
            (!self.features.is_empty()).then(|| Preset::Chosen(self.features.iter().copied().collect())),
            self.cluster.then_some(Preset::Cluster),
            self.transactions.then_some(Preset::Transactions),
            self.groups.then_some(Preset::Groups),
            self.share.then_some(Preset::Share),
            self.tier.then_some(Preset::Tier),
            self.upkeep.then_some(Preset::Upkeep),
            self.drives.then_some(Preset::Drives),
            self.lost_majority.then_some(Preset::LostMajority),
        ];
        presets.into_iter().flatten().next()
    }
}

fn parse_seed(text: &str) -> Result<u64, String> {
    let hash = text.get(..HASH_DIGITS).filter(|_| text.bytes().all(|digit| digit.is_ascii_hexdigit()));
    let seed = text.parse().ok().or_else(|| u64::from_str_radix(hash?, 16).ok());
    seed.ok_or_else(|| format!("give a number, or at least {HASH_DIGITS} digits of a commit's hash"))
}

/// Returns whether all seeds have passed.
fn run_single_node(arguments: &Arguments, seeds: Range<u64>) -> bool {
    let run = if arguments.plain { pollux_sim::run_plain } else { pollux_sim::run_seed };
    let play = |seed| {
        without_panic(|| {
            let SimOutcome { simulated, trace, fault_counts, stats, .. } = run(seed, arguments.steps);
            if arguments.twice && run(seed, arguments.steps).trace != trace {
                return Err(Violation("to repeat".to_owned()));
            }
            Ok(format!("{simulated:?} {trace:?} {fault_counts:?} {stats:?}"))
        })
    };
    let mut failed = Vec::new();
    play_seeds(seeds, arguments.jobs, play, |seed, result| match result {
        Ok(summary) => println!("seed {seed}: {summary}"),
        Err(violation) => {
            println!("seed {seed} failed {violation}");
            failed.push(seed);
        }
    });
    println!("failed: {failed:?}");
    failed.is_empty()
}

/// Returns whether the campaign has passed.
fn run_campaign(arguments: &Arguments, preset: &Preset, seeds: Range<u64>) -> bool {
    let play = |seed| {
        let outcome = run_cluster_seed(preset, seed)?;
        if arguments.twice && run_cluster_seed(preset, seed)? != outcome {
            return Err(Violation("to repeat".to_owned()));
        }
        Ok(outcome)
    };
    let mut campaign = Campaign::begin(preset.clone());
    play_seeds(seeds, arguments.jobs, play, |seed, result| {
        campaign.add(seed, &result);
        match result {
            Ok(run) => println!("seed {seed}: {:.1?} {:?} {:?}", run.simulated, run.trace, run.active_features()),
            Err(violation) => println!("seed {seed} failed {violation}"),
        }
    });
    println!("{campaign}");
    campaign.has_passed()
}

/// Returns whether the model has run to its end with all seeds.
fn print_latency_model(arguments: &Arguments, seeds: Range<u64>) -> bool {
    let mut has_passed = true;
    let play = |seed| without_panic(|| run_latency_model(&arguments.model, seed));
    play_seeds(seeds, arguments.jobs, play, |seed, result| {
        has_passed &= result.is_ok();
        match result {
            Ok(figures) => println!("seed {seed}: {figures}"),
            Err(violation) => println!("seed {seed} failed {violation}"),
        }
    });
    has_passed
}

/// Returns whether a seed fails with the mistake, and passes without it.
fn find_mistake(search: MistakeSearch, preset: &Preset, seeds: Range<u64>) -> bool {
    for seed in seeds {
        let Some(violation) = search.try_seed(preset, seed) else { continue };
        println!("seed {seed} finds {:?} {violation}", search.mistake);
        return run_cluster_seed(preset, seed).inspect_err(|other| println!("it also fails without, {other}")).is_ok();
    }
    println!("no seed finds {:?}; raise --count, or try another preset", search.mistake);
    false
}

/// Prints a line whenever it waits for the next one.
fn serve_empty_turns(cores: u16, peers: u16) -> Result<(), Violation> {
    let mut follower = IdleFollower::start(cores, peers)?;
    println!("ready");
    for line in std::io::stdin().lines().map_while(Result::ok) {
        follower.run_empty_turns(line.parse().map_err(|_| Violation("give a number of turns".to_owned()))?)?;
        println!("ready");
    }
    Ok(())
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.verbose {
        let level = if arguments.messages { tracing::Level::TRACE } else { tracing::Level::DEBUG };
        let log = tracing_subscriber::fmt().without_time().with_ansi(std::io::stdout().is_terminal());
        log.log_internal_errors(false).with_max_level(level).init();
    }
    if let [cores, peers] = arguments.empty_turns[..] {
        let served = serve_empty_turns(cores, peers).inspect_err(|violation| println!("{violation}"));
        return if served.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    let first = if arguments.fresh { u64::from(RandomState::new().hash_one(()) as u32) } else { arguments.seed };
    let Some(end) = first.checked_add(arguments.count) else {
        eprintln!("the seeds must stay below {}; lower --seed or --count", u64::MAX);
        return ExitCode::FAILURE;
    };
    let has_passed = match (arguments.flags.preset(), arguments.find) {
        (None, _) if arguments.latency_model => print_latency_model(&arguments, first..end),
        (None, _) => run_single_node(&arguments, first..end),
        (Some(preset), None) => run_campaign(&arguments, &preset, first..end),
        (Some(preset), Some(search)) => find_mistake(search, &preset, first..end),
    };
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
