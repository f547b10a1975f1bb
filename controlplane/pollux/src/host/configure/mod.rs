//! `pollux configure` writes a configuration for the cards and the drives that the operator names, and lists what the host
//! still needs (controlplane/pollux/docs/bare-metal.md).
//!
//! Invariants: the command opens no device, and writes nothing but that one file. The parser of the settings has accepted
//! each text that it writes.

pub mod args;
mod devices;
mod drives;
mod output;
mod placement;
#[cfg(test)]
mod sample_host;
mod service;
mod steps;
#[cfg(test)]
mod tests;
mod text;
mod warnings;

use crate::host::dma::{DmaChecks, VFIO};
use crate::host::files::HostFiles;
use crate::host::layout::ranges;
use args::{ConfigureArgs, Controller};
use devices::Devices;
use placement::Placement;
use port::DpdkContents;
use settings::NodeConfig;
use std::io::{self, Write};
use std::path::Path;
use steps::{HostSteps, Libraries, Step};
use terminal::{CommandError, CommandResult, note};

/// The name by which the parser knows the text.
const DRAFT: &str = "draft.toml";

pub fn configure(args: &ConfigureArgs) -> CommandResult {
    let libraries = Libraries { dpdk: DpdkContents::of_executable(), has_spdk: cfg!(feature = "spdk") };
    let proposal = Proposal::new(&HostFiles::new(Path::new("/")), args, &libraries).map_err(CommandError::Usage)?;
    let print = |text: &str| io::stdout().write_all(text.as_bytes()).map_err(CommandError::Output);
    match &args.output {
        Some(path) => output::write_file(path, &proposal.text, args.overwrite)?,
        None => print(&proposal.text)?,
    }
    for warning in &proposal.warnings {
        note(&format!("warning: {warning}"));
    }
    // The standard output has either the configuration or the steps.
    if args.output.is_some() {
        return print(&proposal.instructions());
    }
    proposal.instructions().lines().for_each(note);
    Ok(())
}

/// All that the command has to say.
#[derive(Debug)]
struct Proposal {
    /// The configuration file.
    text: String,
    warnings: Vec<String>,
    steps: Vec<Step>,
    affinity: Vec<usize>,
}

impl Proposal {
    /// The error says which argument does not fit this host, and what to do.
    fn new(host: &HostFiles, args: &ConfigureArgs, libraries: &Libraries) -> Result<Proposal, String> {
        let devices = Devices::find(host, args)?;
        ensure_controllers_use_kernel(args)?;
        let draft = parse(&text::configuration(host, args, &devices, None))?;
        let dma = DmaChecks { host, addresses: draft.node.dma_addresses };
        if args.physical_addresses && (dma.is_iommu_enabled() || devices.on_vfio(host).is_empty()) {
            return Err(format!("only a device on {VFIO} without an IOMMU needs --physical-addresses; leave it out"));
        }
        let placement = Placement::choose(host, &devices, &draft, args.cores)?;
        let text = text::configuration(host, args, &devices, Some(&placement));

        let mut warnings = warnings::warnings(&dma, args, &devices);
        warnings.extend(parse(&text)?.warnings.iter().map(|warning| without_place(warning).to_owned()));
        let mut steps = HostSteps { dma: &dma, devices: &devices, placement: &placement }.remaining(libraries);
        steps.extend(service::service_steps(host, args, &devices, &placement));
        Ok(Proposal { text, warnings, steps, affinity: placement.affinity })
    }

    fn instructions(&self) -> String {
        let mut text = match self.steps.len() {
            0 => "The host needs no change.\n".to_owned(),
            _ => "The host is unchanged. These steps remain, as root:\n".to_owned(),
        };
        for (number, step) in (1..).zip(&self.steps) {
            text += &format!("\n{number}. {}\n", step.instruction);
            text.extend(step.lines.iter().map(|line| format!("     {line}\n")));
        }
        let cpus = ranges(self.affinity.clone());
        text + &format!(
            "\nNext, run `pollux format`, `pollux doctor` and `pollux start` with this configuration.\n\
             A process gets isolated CPUs only if it asks for them, so put `taskset -c {cpus}` before each command.\n"
        )
    }
}

fn ensure_controllers_use_kernel(args: &ConfigureArgs) -> Result<(), String> {
    let mut addresses = args.controllers.iter().filter_map(Controller::ip_address);
    match addresses.find(|address| args.addresses.iter().any(|own| own.address() == *address)) {
        Some(address) => Err(format!(
            "{address} is an address of the card, but a controller uses the kernel; give --controllers the hosts' own addresses"
        )),
        None => Ok(()),
    }
}

fn parse(text: &str) -> Result<NodeConfig, String> {
    NodeConfig::read(DRAFT, text, &[]).map_err(|error| {
        let reasons: Vec<&str> = error.reason.lines().map(without_place).collect();
        format!("these options give no valid configuration: {}", reasons.join(". "))
    })
}

/// A message of the parser without the file and the line, which the operator has not seen.
fn without_place(message: &str) -> &str {
    let has_place = |place: &str| place.starts_with(DRAFT) || place == "configuration";
    message.split_once(": ").filter(|(place, _)| has_place(place)).map_or(message, |(_, text)| text)
}
