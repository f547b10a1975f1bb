//! `pollux migration check`.

use crate::admin::context::Context;
use base::FileError;
use migration::{Assessment, NewNode, NodeFile, Wishes};
use serde::Serialize;
use settings::MISSING_VALUE;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use terminal::{CommandError, CommandResult, Page, Table, format_size, joined, optional};

#[derive(clap::Args)]
#[command(after_help = "The cluster stays as it is. The exit code is 1 if something stands in the way. Examples:
  pollux migration check -b kafka-1:9092
  pollux migration check -b kafka-1:9092 --node 4=pollux-4,5=pollux-5,6=pollux-6 --template server.properties --output new")]
pub(super) struct Check {
    /// The new brokers, separated by commas. Without --controller, the first of them are also the new controllers.
    #[arg(long, value_name = "ID=HOST", value_delimiter = ',')]
    node: Vec<NewNode>,
    /// New nodes that are only controllers.
    #[arg(long, value_name = "ID=HOST", value_delimiter = ',')]
    controller: Vec<NewNode>,
    /// The server.properties of one of Kafka's brokers. It gives the values that the cluster hides, such as passwords.
    #[arg(long, value_name = "FILE")]
    template: Option<PathBuf>,
    /// The same file of a node that is only a controller. It stands in for controllers that this host cannot ask.
    #[arg(long, value_name = "FILE")]
    controller_template: Option<PathBuf>,
    /// A setting of all new nodes, or with ID: before it of one node. May be repeated.
    #[arg(long, value_name = "[ID:]NAME=VALUE")]
    set: Vec<String>,
    /// The directory for the files node-ID.properties. It is created if it is missing.
    #[arg(long, value_name = "DIR", requires = "node")]
    output: Option<PathBuf>,
    /// Replace files that exist.
    #[arg(long, requires = "output")]
    overwrite: bool,
}

/// A value of `--set` may be a password.
impl std::fmt::Debug for Check {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Check").finish_non_exhaustive()
    }
}

#[derive(Serialize)]
struct CheckReport {
    /// Nothing stands in the way.
    ready: bool,
    #[serde(flatten)]
    assessment: Assessment,
    /// In the order of the nodes. Empty without `--output`.
    files: Vec<PathBuf>,
}

impl Check {
    pub fn run(self, context: &mut Context) -> CommandResult {
        let settings = self.set.iter().map(|text| text.parse()).collect::<Result<_, &str>>();
        let wishes = Wishes {
            brokers: self.node.clone(),
            controllers: self.controller.clone(),
            template: self.template.as_deref().map(read_template).transpose()?.unwrap_or_default(),
            controller_template: self.controller_template.as_deref().map(read_template).transpose()?,
            settings: settings.map_err(|form| CommandError::Usage(form.to_owned()))?,
        };
        wishes.ensure_consistent().map_err(CommandError::Usage)?;
        let assessment = context.work("Reading the cluster", |cluster| migration::assess(cluster, wishes))?;
        let files = self.output.as_deref().map(|folder| self.write_files(folder, &assessment.nodes)).transpose()?;
        let ready = assessment.findings.obstacles.is_empty();
        let report = CheckReport { ready, assessment, files: files.unwrap_or_default() };
        context.output.show(&report, |page| report.describe(page))?;
        if ready { Ok(()) } else { Err(CommandError::Reported) }
    }

    /// Only the owner may read a file, because it may have passwords. No file is ever half written.
    fn write_files(&self, folder: &Path, nodes: &[NodeFile]) -> CommandResult<Vec<PathBuf>> {
        let paths: Vec<PathBuf> =
            nodes.iter().map(|node| folder.join(format!("node-{}.properties", node.id))).collect();
        if let Some(path) = paths.iter().find(|path| !self.overwrite && path.symlink_metadata().is_ok()) {
            let advice = "name another --output, or add --overwrite";
            return Err(CommandError::Failed(format!("{} exists, so no file was written; {advice}", path.display())));
        }
        fs::create_dir_all(folder).map_err(FileError::on("creating", folder))?;
        for (node, path) in nodes.iter().zip(&paths) {
            let write = || {
                let mut draft = tempfile::NamedTempFile::new_in(folder)?;
                draft.write_all(node.text().as_bytes())?;
                draft.as_file().sync_all()?;
                draft.persist(path).map(drop).map_err(|failure| failure.error)
            };
            write().map_err(FileError::on("writing", path))?;
        }
        Ok(paths)
    }
}

fn read_template(path: &Path) -> CommandResult<settings::SettingTexts> {
    let text = settings::read_settings_file("reading the template", path)?;
    let properties = settings::java_properties(&text).into_iter().map(|property| match property {
        Ok(property) => Ok((property.name, property.value)),
        Err(error) => Err(CommandError::Usage(format!("{}:{}: {error}", path.display(), error.line))),
    });
    properties.collect()
}

impl CheckReport {
    fn describe(&self, page: &mut Page) {
        let Assessment { findings, nodes, .. } = &self.assessment;
        page.line(if self.ready {
            "Nothing that this check can see stands in the way."
        } else {
            "The cluster can NOT move yet."
        });
        findings.obstacles.iter().for_each(|text| page.line(&format!("problem: {text}")));
        findings.warnings.iter().for_each(|text| page.line(&format!("warning: {text}")));
        findings.unseen.iter().for_each(|text| page.line(&format!("not seen: {text}")));
        page.facts(&[
            ("CLUSTER", &optional(self.assessment.cluster_id.as_ref())),
            ("METADATA-VERSION", &self.assessment.release),
            ("BROKERS", &joined(&self.assessment.brokers)),
            ("VOTERS", &joined(&self.assessment.voters)),
            ("TOPICS", &self.assessment.topic_count),
            ("PARTITIONS", &self.assessment.partition_count),
            ("SIZE", &format_size(self.assessment.size_bytes)),
            ("SPACE-OF-A-NEW-BROKER", &format!("at least {}", format_size(self.assessment.needed_bytes))),
        ]);
        if self.files.is_empty() {
            return page
                .line("To get the configuration of each new node, add --node ID=HOST for each, and --output DIR.");
        }
        let mut table = Table::new(&["NODE", "HOST", "ROLES", "LIKE-BROKER", "FILE"]);
        for (node, path) in nodes.iter().zip(&self.files) {
            let roles = [node.broker.then_some("broker"), node.controller.then_some("controller")];
            table.row(&[&node.id, &node.host, &joined(roles.into_iter().flatten()), &node.model, &path.display()]);
        }
        page.table(table);
        if self.ready {
            self.describe_next(page);
        }
    }

    fn describe_next(&self, page: &mut Page) {
        let Assessment { cluster_id, nodes, .. } = &self.assessment;
        if nodes.iter().any(|node| !node.missing.is_empty()) {
            page.line(&format!("Replace each {MISSING_VALUE} in the files."));
        }
        // The cluster id of Kafka may be any text.
        let id = cluster_id.as_deref().unwrap_or_default();
        let is_plain = id.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter));
        let id = if is_plain { id.to_owned() } else { format!("'{}'", id.replace('\'', r"'\''")) };
        page.line("Next, copy each file to its host, and run there:");
        page.line("  pollux doctor --config FILE");
        page.line(&format!("  pollux format --config FILE --cluster-id={id} --no-initial-controllers"));
        page.line("  pollux start --config FILE");
        let separate = nodes.iter().filter(|node| !node.broker);
        let flags =
            separate.filter_map(|node| Some(format!(" --controller {}={}", node.id, node.controller_address()?)));
        page.line(&format!("Then run `pollux migration step{}`.", flags.collect::<String>()));
    }
}
