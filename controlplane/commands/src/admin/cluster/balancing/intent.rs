//! Turns what the user wants into a plan, and into the changes of settings that belong to it.

use super::drives::{DriveDrain, DriveName, DriveProposal};
use super::placement::Placement;
use crate::admin::context::{Context, counted};
use admin_client::{PlacementSurvey, SettingChange, SettingsOwner};
use balancer::{
    BalanceGoal, BalancePlan, BrokerFacts, BrokerRole, DriveContents, Inventory, Obstacle, PartitionName, plan_moves,
};
use base::SortedSet;
use client::{ClientResult, Cluster, ErrorKind};
use terminal::{CommandError, CommandResult, joined, note};

const MIN_ISR: &str = "min.insync.replicas";

#[derive(clap::Args, Debug)]
pub(crate) struct Replication {
    /// The topics [default: the internal ones].
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// All topics, also the internal ones.
    #[arg(long, conflicts_with = "topics")]
    all: bool,
    /// The replicas of each partition.
    #[arg(long, short, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    replicas: u16,
    /// Also remove replicas from partitions that have more.
    #[arg(long)]
    reduce: bool,
}

#[derive(clap::Args, Debug, Default)]
pub(crate) struct Targets {
    /// Only these brokers take replicas, separated by commas. This ends their cordon [default: all without one].
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    pub to: Vec<i32>,
    /// Also move topics to brokers whose defaults delete or refuse more of their records. This can delete history.
    #[arg(long)]
    pub accept_stricter_settings: bool,
}

pub(crate) enum Intent {
    Balance,
    Drain(Vec<i32>),
    DrainDrives(DriveDrain),
    Replicate(Replication),
    Place(Placement),
}

#[derive(Default)]
pub(super) struct Proposal {
    pub plan: BalancePlan,
    pub drives: DriveProposal,
    pub takes_risks: bool,
    pub brokers: Vec<BrokerFacts>,
    pub cordon: Vec<i32>,
    pub uncordon: Vec<i32>,
    /// The topics whose min.insync.replicas becomes 2.
    pub raise_min_isr: Vec<String>,
    pub warnings: Vec<String>,
}

impl Intent {
    /// Changes nothing.
    pub(super) fn propose(&self, context: &mut Context, targets: &Targets) -> CommandResult<Proposal> {
        let mut survey = context.work("Measuring the partitions", admin_client::survey_placement)?;
        let mut proposal = Proposal::default();
        let drained = if let Intent::Drain(nodes) = self { &nodes[..] } else { &[] };
        match self {
            Intent::DrainDrives(_) => {}
            Intent::Place(placement) => {
                let named = placement.targets(&targets.to);
                placement.narrow(context, &mut survey, &named)?;
                proposal.assign_roles(&mut survey, drained, &named)?;
            }
            _ => proposal.assign_roles(&mut survey, drained, &targets.to)?,
        }
        if let Intent::Replicate(replication) = self {
            replication.apply(context, &mut survey, &mut proposal)?;
        }
        let evens_out = matches!(self, Intent::Balance);
        let takes_risks = targets.accept_stricter_settings;
        proposal.plan = match self {
            Intent::Place(placement) => placement.plan(&survey.inventory, takes_risks)?,
            _ => plan_moves(&survey.inventory, BalanceGoal { evens_out, uses_reserve: !evens_out, takes_risks }),
        };
        if let Some((name, _)) = proposal.plan.blocked.iter().find(|(_, why)| *why == Obstacle::TooFewBrokers) {
            return Err(CommandError::Failed(self.lack_of_brokers(name, &survey.inventory)));
        }
        proposal.drives = match self {
            Intent::Balance => DriveProposal::of_balance(&survey, &proposal.plan.moves, &proposal.uncordon),
            Intent::DrainDrives(drain) => drain.propose(&survey)?,
            Intent::Drain(_) | Intent::Replicate(_) | Intent::Place(_) => DriveProposal::default(),
        };
        proposal.add_warnings(&survey);
        for id in context.work("Reading the settings", admin_client::nodes_in_maintenance).unwrap_or_default() {
            proposal.warnings.push(format!("node {id} is in maintenance, so it gets its leaderships only afterwards"));
        }
        Ok(Proposal { brokers: survey.inventory.brokers, takes_risks, ..proposal })
    }

    fn lack_of_brokers(&self, name: &PartitionName, inventory: &Inventory) -> String {
        let in_role = |role: BrokerRole| inventory.brokers.iter().filter(move |it| it.role == role).map(|it| it.id);
        let has_replica =
            |id: &i32| inventory.partitions.iter().any(|it| it.name == *name && it.state.replicas.contains(id));
        if let Some(id) = in_role(BrokerRole::Cordoned).find(has_replica) {
            return format!(
                "{name} also has to leave node {id}, which is cordoned, and too few brokers may take its replicas; name \
                 node {id} with --to to end its cordon, or name more brokers"
            );
        }
        let open: Vec<i32> = in_role(BrokerRole::Open).collect();
        let cure = match self {
            _ if open.is_empty() => {
                return format!("no broker may take {name}; add one, or name a cordoned one with --to");
            }
            Intent::Replicate(_) => "lower --replicas",
            _ => "keep fewer replicas with `pollux cluster replicate --all --replicas COUNT --reduce --execute`",
        };
        format!(
            "each replica of {name} needs a broker of its own, but only the brokers [{}] may take one; add a broker, \
             name more with --to, or {cure}",
            joined(open)
        )
    }
}

impl Replication {
    fn apply(&self, context: &mut Context, survey: &mut PlacementSurvey, proposal: &mut Proposal) -> CommandResult {
        for name in self.topics.iter().filter(|name| !survey.metadata.topics.contains_key(*name)) {
            context.work("Finding the topic", |cluster| cluster.topic(name))?;
        }
        let mut chosen = SortedSet::new();
        for topic in survey.metadata.topics.values().flatten() {
            if self.all || self.topics.contains(&topic.name) || (self.topics.is_empty() && topic.is_internal) {
                chosen.insert(topic.name.as_str());
                if topic.is_internal && self.replicas >= 3 {
                    proposal.check_min_isr(context, &topic.name)?;
                }
            }
        }
        let wanted = usize::from(self.replicas);
        let mut larger = 0;
        for partition in survey.inventory.partitions.iter_mut().filter(|it| chosen.contains(it.name.topic.as_str())) {
            partition.wanted_replicas = (self.reduce || partition.state.target().len() <= wanted).then_some(wanted);
            larger += usize::from(partition.wanted_replicas.is_none());
        }
        if larger > 0 {
            proposal.warnings.push(format!(
                "the plan keeps more replicas of {}; --reduce removes them",
                counted(larger, "partition")
            ));
        }
        Ok(())
    }
}

impl Proposal {
    fn assign_roles(&mut self, survey: &mut PlacementSurvey, drained: &[i32], targets: &[i32]) -> CommandResult {
        let fail = |id: i32, text: &str| Err(CommandError::Failed(format!("node {id} {text}")));
        let brokers = &mut survey.inventory.brokers;
        if let Some(id) = drained.iter().chain(targets).find(|id| brokers.iter().all(|broker| broker.id != **id)) {
            return fail(*id, "is no broker of this cluster; see `pollux cluster nodes`");
        }
        for BrokerFacts { id, role, is_barred, .. } in brokers {
            let mut warn = |text: &str| self.warnings.push(format!("node {id} {text}"));
            if drained.contains(id) {
                match role {
                    _ if survey.hiding.contains(id) => {
                        return fail(*id, "has topics that you may not describe; log in as another user");
                    }
                    BrokerRole::Cordoned => {}
                    _ if survey.can_cordon.contains(id) => self.cordon.push(*id),
                    _ => warn("is down or too old for a cordon, so new topics may still use it"),
                }
                *role = BrokerRole::Emptied;
                *is_barred = true;
                continue;
            }
            match (*role, targets.contains(id)) {
                (BrokerRole::Kept, true) => return fail(*id, "is down; start it, or do not name it as a target"),
                (BrokerRole::Kept, false) => warn("is down, and keeps its replicas; `pollux cluster drain` moves them"),
                (BrokerRole::Cordoned, true) => {
                    self.uncordon.push(*id);
                    *role = BrokerRole::Open;
                }
                (BrokerRole::Cordoned, false) => {
                    warn("is cordoned; unless --to names it, it takes no replicas, and loses those that have to change")
                }
                (BrokerRole::Open, false) if !targets.is_empty() => *role = BrokerRole::Kept,
                _ => {}
            }
        }
        Ok(())
    }

    /// A lone node gives its internal topics the value 1, where Kafka's default is 2.
    fn check_min_isr(&mut self, context: &mut Context, topic: &str) -> CommandResult {
        let settings = context.work("Reading the settings", |cluster| {
            admin_client::describe_settings(cluster, SettingsOwner::Topic(topic))
        })?;
        match settings.iter().find(|setting| setting.name == MIN_ISR && setting.value.as_deref() == Some("1")) {
            Some(setting) if setting.source == "topic" => self.raise_min_isr.push(topic.to_owned()),
            Some(_) => self.warnings.push(format!(
                "{topic} inherits {MIN_ISR}=1, so one replica may acknowledge a write; afterwards, run `pollux cluster \
                 settings set {MIN_ISR}=2`"
            )),
            None => {}
        }
        Ok(())
    }

    fn add_warnings(&mut self, survey: &PlacementSurvey) {
        self.warnings.append(&mut self.drives.warnings);
        for id in &self.cordon {
            let drives = survey.drives.get(id).into_iter().flatten();
            for DriveContents { name, .. } in drives.filter(|drive| drive.is_cordoned) {
                self.warnings
                    .push(format!("the cordon of node {id} replaces that of its drive {name}, so both end together"));
            }
        }
        if !survey.hiding.is_empty() {
            self.warnings.push("the plan ignores the topics that you may not describe".to_owned());
        }
        if self.plan.unsettled > 0 {
            let partitions = counted(self.plan.unsettled, "partition");
            self.warnings
                .push(format!("the plan leaves out {partitions} with a replica that is moving or not in sync"));
        }
        if self.plan.losing_racks > 0 {
            self.warnings
                .push(format!("{} will be in fewer racks than now", counted(self.plan.losing_racks, "partition")));
        }
        for id in survey.own_rates.iter().filter(|_| !self.plan.moves.is_empty()) {
            self.warnings.push(format!(
                "node {id} has its own replication.throttled.rate, which holds instead of --throttle; see `pollux cluster \
                 settings --node {id}`"
            ));
        }
    }

    pub fn change_cordons(&self, context: &mut Context) -> CommandResult {
        for node in &self.uncordon {
            context.work("Ending a cordon", |cluster| admin_client::set_cordon(cluster, *node, false))?;
        }
        for node in &self.cordon {
            try_cordon(context, "a broker", |cluster| admin_client::set_cordon(cluster, *node, true))?;
        }
        for DriveName { node, name } in &self.drives.uncordon {
            let drives = std::slice::from_ref(name);
            context
                .work("Ending a cordon", |cluster| admin_client::set_drive_cordons(cluster, *node, drives, false))?;
        }
        for DriveName { node, name } in &self.drives.cordon {
            let drives = std::slice::from_ref(name);
            try_cordon(context, "a drive", |cluster| admin_client::set_drive_cordons(cluster, *node, drives, true))?;
        }
        Ok(())
    }

    /// Call it only when the new replicas are in sync, because writes would fail before.
    pub fn raise_min_isr(&self, context: &mut Context) -> CommandResult {
        let change = [SettingChange { name: MIN_ISR.to_owned(), value: Some("2".to_owned()) }];
        for topic in &self.raise_min_isr {
            context.work("Changing the settings", |cluster| {
                admin_client::change_settings(cluster, SettingsOwner::Topic(topic), &change)
            })?;
        }
        Ok(())
    }
}

fn try_cordon(context: &mut Context, what: &str, set: impl FnOnce(&mut Cluster) -> ClientResult<()>) -> CommandResult {
    match context.work(&format!("Cordoning {what}"), set) {
        // Apache Kafka refuses it under an older metadata.version.
        Err(error) if matches!(error.kind(), ErrorKind::Refused | ErrorKind::Unsupported) => {
            note(&format!("warning: new topics may still use {what} that takes no cordon: {error}"));
            Ok(())
        }
        outcome => Ok(outcome?),
    }
}
