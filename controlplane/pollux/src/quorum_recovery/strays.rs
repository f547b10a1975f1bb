//! `pollux recover-quorum strays` lists the partitions that a broker keeps without serving them, and frees them.

use super::args::StraysArgs;
use super::node::{Survivor, failed, refused};
use base::PartitionId;
use commands::counted;
use serde::Serialize;
use terminal::{CommandResult, OutputChoice, Table};

#[derive(Serialize)]
struct Strays {
    partitions: Vec<Stray>,
    freed: bool,
}

#[derive(Serialize)]
struct Stray {
    #[serde(skip)]
    partition: PartitionId,
    /// As `pollux export` takes it.
    id: String,
    /// As TOPIC-PARTITION, if a metadata log of the node knows the topic.
    name: Option<String>,
}

impl Stray {
    fn is_called(&self, given: &str) -> bool {
        self.id == given || self.name.as_deref() == Some(given)
    }
}

pub(super) fn run(args: &StraysArgs, output: OutputChoice) -> CommandResult {
    let node = Survivor::lock(&args.node, false)?;
    let kept = node.metadata().kept_strays().map_err(failed)?;
    let kept =
        kept.ok_or_else(|| failed("a broker finds its stray partitions when it starts; start it once, and stop it"))?;
    let stray = |(partition, topic): (PartitionId, Option<String>)| Stray {
        partition,
        id: partition.to_string(),
        name: topic.map(|topic| format!("{topic}-{}", partition.index)),
    };
    let mut partitions: Vec<Stray> = kept.into_iter().map(stray).collect();
    if let Some(unknown) = args.partitions.iter().find(|given| !partitions.iter().any(|it| it.is_called(given))) {
        return Err(refused(format!(
            "the node keeps no stray partition {unknown}; without arguments, the command lists them"
        )));
    }
    partitions.retain(|it| args.partitions.is_empty() || args.partitions.iter().any(|given| it.is_called(given)));
    let freed = args.free && !partitions.is_empty();
    let count = counted(partitions.len(), "stray partition");
    if freed {
        args.confirmation.preview(table(&partitions))?;
        args.confirmation.insist(&format!("Delete the records of {count} at the next start?"))?;
        node.metadata().release_strays(&partitions.iter().map(|it| it.partition).collect()).map_err(failed)?;
    }
    let strays = Strays { partitions, freed };
    output.show(&strays, |page| {
        if strays.partitions.is_empty() {
            return page.line("The node keeps no stray partitions.");
        }
        page.table(table(&strays.partitions));
        page.line(&match freed {
            true => format!("The next start deletes {count}."),
            false => format!("The node keeps {count}. `pollux export DIR ID FILE` saves the records of one."),
        });
    })
}

fn table(partitions: &[Stray]) -> Table {
    let mut table = Table::new(&["ID", "NAME"]);
    for stray in partitions {
        table.row(&[&stray.id, &stray.name.as_deref().unwrap_or("-")]);
    }
    table
}
