//! Which packages and features a package may depend on.

use crate::{none, packages, root, shown};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

/// What a package may depend on, beside crates from outside: the table of packages. Dependencies of tests alone are
/// free.
const ALLOWED: &[(&str, &[&str])] = &[
    ("checksum", &[]),
    ("base", &["checksum"]),
    ("counters", &["base"]),
    ("arena", &["base"]),
    ("batch", &["base", "arena"]),
    ("mistakes", &[]),
    ("compaction", &["base", "batch", "mistakes"]),
    ("settings", &["base"]),
    ("settings-status", &["settings"]),
    ("codec", &["base"]),
    ("wire", &["base", "codec", "wire-codegen"]),
    ("wire-codegen", &[]),
    ("access", &["base", "link", "settings", "wire"]),
    ("tls-records", &[]),
    ("tls", &["base", "settings", "tls-records", "x509-sys"]),
    ("sasl", &["base", "link", "settings", "tls", "wire", "gssapi-sys"]),
    ("packet", &["arena", "checksum"]),
    ("tcp", &["base", "arena", "packet"]),
    ("port", &["base", "arena", "packet", "dpdk-sys", "tap-sys"]),
    ("net", &["base", "names", "tls", "arena", "packet", "tcp", "port"]),
    ("names", &["base", "wire"]),
    ("inspect", &["base", "packet", "port", "link"]),
    ("handoff", &["base", "arena", "batch", "settings"]),
    ("offload", &["base"]),
    ("view", &["base", "access", "settings", "link"]),
    (
        "session",
        &["base", "access", "sasl", "arena", "batch", "codec", "wire", "net", "handoff", "view", "settings", "link"],
    ),
    ("share", &["base", "handoff", "link", "mistakes", "settings", "wire"]),
    (
        "partition",
        &[
            "base",
            "counters",
            "arena",
            "batch",
            "handoff",
            "link",
            "share",
            "mistakes",
            "settings",
            "nvme-log",
            "tier-link",
        ],
    ),
    (
        "replication",
        &[
            "base",
            "counters",
            "names",
            "sasl",
            "tls",
            "wire",
            "net",
            "view",
            "settings",
            "partition",
            "nvme-log",
            "tier-link",
        ],
    ),
    (
        "data-core",
        &[
            "base",
            "counters",
            "access",
            "sasl",
            "tls",
            "arena",
            "batch",
            "settings",
            "wire",
            "names",
            "net",
            "port",
            "tcp",
            "inspect",
            "handoff",
            "offload",
            "view",
            "session",
            "share",
            "partition",
            "replication",
            "tier-link",
            "link",
            "nvme-format",
            "nvme-plan",
            "nvme-log",
            "nvme-device",
        ],
    ),
    (
        "startup",
        &[
            "arena",
            "base",
            "counters",
            "data-core",
            "inspect",
            "link",
            "names",
            "net",
            "nvme-device",
            "nvme-format",
            "nvme-log",
            "nvme-plan",
            "offload",
            "partition",
            "port",
            "sasl",
            "session",
            "settings",
            "tcp",
            "tier-link",
            "tls",
            "view",
        ],
    ),
    ("dpdk-sys", &["base", "arena", "packet"]),
    ("tap-sys", &[]),
    ("x509-sys", &[]),
    ("gssapi-sys", &[]),
    ("spdk-sys", &["base", "dpdk-sys"]),
    ("nvme-format", &["base", "checksum"]),
    ("nvme-plan", &["base", "arena"]),
    ("nvme-log", &["base", "arena", "batch", "compaction", "mistakes", "nvme-format", "nvme-plan"]),
    ("nvme-device", &["base", "arena", "nvme-plan", "spdk-sys"]),
    ("nvme-tools", &["base", "arena", "batch", "nvme-format", "nvme-plan", "nvme-log", "nvme-device"]),
    ("link", &["base"]),
    ("tier-link", &["base", "link"]),
    ("tier-format", &["base", "batch", "tier-link"]),
    ("tier-manager", &["base", "batch", "link", "mistakes", "settings", "tier-link", "wire"]),
    ("tier-service", &["base", "batch", "tier-format", "tier-link"]),
    ("tier-process", &["base", "names", "settings", "tls", "tier-format", "tier-link", "tier-service"]),
    (
        "tier-tools",
        &[
            "admin-client",
            "base",
            "batch",
            "client",
            "commands",
            "settings",
            "terminal",
            "wire",
            "tier-format",
            "tier-link",
            "tier-manager",
            "tier-process",
            "tier-service",
        ],
    ),
    (
        "backup",
        &[
            "admin-client",
            "base",
            "batch",
            "checksum",
            "client",
            "commands",
            "settings",
            "terminal",
            "tier-process",
            "tier-service",
            "tier-tools",
            "wire",
        ],
    ),
    ("quorum", &["base", "batch", "mistakes", "wire"]),
    // `image` builds assignments and views, which are messages of `link`.
    ("image", &["base", "access", "wire", "settings", "link"]),
    (
        "controller",
        &["base", "mistakes", "access", "sasl", "batch", "wire", "image", "settings", "settings-status", "tier-link"],
    ),
    ("telemetry", &["base", "batch", "checksum", "settings", "wire"]),
    ("inquiry", &["base", "settings", "wire"]),
    ("assignors", &["base", "wire"]),
    ("balancer", &["base", "wire"]),
    ("coordinators", &["base", "access", "assignors", "batch", "mistakes", "wire", "image", "settings", "link"]),
    (
        "node",
        &[
            "base",
            "checksum",
            "names",
            "access",
            "assignors",
            "balancer",
            "sasl",
            "batch",
            "mistakes",
            "wire",
            "image",
            "settings",
            "link",
            "quorum",
            "controller",
            "coordinators",
            "telemetry",
            "inquiry",
            "tier-link",
            "tier-manager",
            "view",
        ],
    ),
    ("client", &["base", "names", "sasl", "tls", "batch", "settings", "tier-manager", "wire"]),
    (
        "admin-client",
        &["balancer", "base", "batch", "client", "inquiry", "names", "sasl", "settings", "tier-manager", "tls", "wire"],
    ),
    ("terminal", &["base", "client"]),
    ("record-commands", &["admin-client", "base", "client", "schemas", "terminal"]),
    ("migration", &["admin-client", "base", "client", "image", "sasl", "settings"]),
    ("schemas", &["base", "client", "sasl", "settings", "tls"]),
    (
        "commands",
        &[
            "admin-client",
            "base",
            "balancer",
            "client",
            "image",
            "migration",
            "record-commands",
            "settings",
            "terminal",
            "wire",
        ],
    ),
    (
        "console",
        &[
            "admin-client",
            "base",
            "client",
            "commands",
            "record-commands",
            "sasl",
            "schemas",
            "settings",
            "terminal",
            "tls",
        ],
    ),
    ("perf-tool", &["base", "names", "client", "sasl", "batch", "wire"]),
    ("testkit", &[]),
    ("workloads", &["base", "batch", "link", "sasl", "wire"]),
    // The dataplane's counter pages are mapped by the arena's code.
    (
        "daemon",
        &[
            "base",
            "counters",
            "names",
            "access",
            "sasl",
            "tls",
            "arena",
            "batch",
            "wire",
            "image",
            "settings",
            "link",
            "quorum",
            "controller",
            "coordinators",
            "node",
            "inquiry",
            "tier-link",
        ],
    ),
];

/// These packages may depend on any other.
const FREE: &[&str] = &["pollux", "tests", "harness", "perf", "instructions", "sim", "fuzz-targets"];

#[test]
fn packages_depend_on_what_they_may() {
    let allowed: BTreeMap<&str, &[&str]> = ALLOWED.iter().copied().collect();
    let mut wrong = Vec::new();
    for package in packages() {
        if FREE.contains(&package.name.as_str()) {
            continue;
        }
        let Some(may) = allowed.get(package.name.as_str()) else {
            wrong.push(format!("{} is not in the table of packages", package.name));
            continue;
        };
        let beyond = package.needs.iter().filter(|need| !may.contains(&need.as_str()));
        wrong.extend(beyond.map(|need| format!("{} may not depend on {need}", package.name)));
    }
    none("the dependency rule", &wrong);
}

#[test]
fn only_tests_can_make_deliberate_mistakes() {
    let asks = |manifest: &Path| {
        let text = fs::read_to_string(manifest).expect("a manifest");
        let mut tables = text.split("\n[").filter(|table| !table.starts_with("dev-dependencies]"));
        tables.any(|table| table.lines().any(|line| line.contains("mistakes") && line.contains("possible")))
    };
    let manifests =
        packages().into_iter().map(|package| package.folder).chain([root()]).map(|at| at.join("Cargo.toml"));
    let wrong: Vec<String> = manifests.filter(|manifest| asks(manifest)).map(|manifest| shown(&manifest)).collect();
    none("only dev-dependencies may ask for the feature `possible` of `mistakes`", &wrong);
}

#[test]
fn the_product_has_no_simulator() {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let words =
        ["tree", "--offline", "--package", "pollux", "--edges", "normal", "--prefix", "none", "--format", "{f} {p}"];
    let output = Command::new(cargo).args(words).current_dir(root()).output().expect("cargo runs");
    let crates = String::from_utf8_lossy(&output.stdout);
    assert!(crates.contains("pollux-nvme-device"), "{}", String::from_utf8_lossy(&output.stderr));
    let simulates = |line: &&str| line.split([' ', ',']).any(|feature| feature == "sim");
    none(
        "crates of the executable with the feature `sim`",
        &crates.lines().filter(simulates).map(str::to_owned).collect::<Vec<_>>(),
    );
}
