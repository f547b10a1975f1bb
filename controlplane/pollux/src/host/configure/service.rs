//! What the packaged service still needs to run a configuration (controlplane/pollux/docs/installing.md#the-service).

use crate::cli::quoted;
use crate::host::configure::args::{ConfigureArgs, SERVICE_DIRECTORY};
use crate::host::configure::devices::Devices;
use crate::host::configure::placement::Placement;
use crate::host::configure::steps::Step;
use crate::host::files::HostFiles;
use crate::host::layout::ranges;
use std::path::Path;

/// The files of a Debian package, and those of the tar archive.
const SHARED_FOLDERS: [&str; 2] = ["usr/share/pollux", "usr/local/share/pollux"];
/// The operator's drop-ins come first. The package pollux-spdk has one in either of the other folders.
const DROP_IN_FOLDERS: [&str; 3] = [
    "etc/systemd/system/pollux.service.d",
    "lib/systemd/system/pollux.service.d",
    "usr/lib/systemd/system/pollux.service.d",
];
const UDEV_RULES: &str = "etc/udev/rules.d";
const PHYSICAL_CAPABILITIES: &str = "CAP_DAC_READ_SEARCH CAP_SYS_ADMIN CAP_SYS_RAWIO";

/// No steps if no package is installed.
pub(super) fn service_steps(
    host: &HostFiles,
    args: &ConfigureArgs,
    devices: &Devices,
    placement: &Placement,
) -> Vec<Step> {
    let Some(shared) = SHARED_FOLDERS.into_iter().find(|folder| host.exists(folder)) else { return Vec::new() };
    let unit: Vec<String> = DROP_IN_FOLDERS.iter().flat_map(|folder| lines_in(host, folder, ".conf")).collect();
    let allows = |class: &str| unit.iter().any(|line| line.starts_with(&format!("DeviceAllow=char-{class}")));
    let on_vfio = devices.on_vfio(host);

    let mut commands = Vec::new();
    let copy = |file: &str, folder: &str| format!("install -D -m 644 -t /{folder} /{shared}/{file}");
    if !on_vfio.is_empty() && !allows("vfio") {
        commands.push(copy("systemd/vfio.conf", DROP_IN_FOLDERS[0]));
    }
    if devices.cards.iter().any(|card| !on_vfio.contains(&card.as_str())) && !allows("infiniband_verbs") {
        commands.push(copy("systemd/network-card.conf", DROP_IN_FOLDERS[0]));
    }
    if !commands.is_empty() {
        commands.push("systemctl daemon-reload".to_owned());
    }
    let is_rule = |line: &String| line.contains(r#"SUBSYSTEM=="vfio""#) && line.contains(r#""pollux""#);
    if !on_vfio.is_empty() && !lines_in(host, UDEV_RULES, ".rules").iter().any(is_rule) {
        commands.push(copy("udev/90-pollux-vfio.rules", UDEV_RULES));
        commands.push("udevadm control --reload && udevadm trigger --subsystem-match=vfio".to_owned());
    }

    let mut settings = vec![format!("CPUAffinity={}", ranges(placement.affinity.clone()))];
    if args.physical_addresses {
        settings.push(format!("CapabilityBoundingSet={PHYSICAL_CAPABILITIES}"));
        settings.push(format!("AmbientCapabilities={PHYSICAL_CAPABILITIES}"));
    }
    if !Path::new(&args.data).starts_with(SERVICE_DIRECTORY) {
        // In a unit, a percent sign begins a specifier.
        settings.push(format!("ReadWritePaths={}", quoted(&args.data.replace('%', "%%"))));
    }
    settings.retain(|setting| !unit.contains(setting));
    if !settings.is_empty() {
        settings.insert(0, "[Service]".to_owned());
    }
    let steps = [
        Step::with_lines("Let the service open the devices:", commands),
        Step::with_lines("Run `systemctl edit pollux`, and add these lines:", settings),
    ];
    steps.into_iter().flatten().collect()
}

/// The lines of the files in a folder, without comments.
fn lines_in(host: &HostFiles, folder: &str, ending: &str) -> Vec<String> {
    let files = host.names(folder).into_iter().filter(|name| name.ends_with(ending));
    let texts: Vec<String> = files.filter_map(|name| host.text(&format!("{folder}/{name}"))).collect();
    let lines = texts.iter().flat_map(|text| text.lines()).map(str::trim);
    lines.filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
}
