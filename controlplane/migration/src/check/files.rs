//! The configuration of each new node. It follows that of one broker of Kafka, with the addresses of the new host.

use super::controller_settings::{is_among, take_all, take_decisions, take_missing};
use super::source::{OldBroker, OldController, Source};
use super::wishes::{NewNode, Wishes};
use admin_client::SettingEntry;
use base::SortedSet;
use serde::Serialize;
use settings::{Catalog, MISSING_VALUE, Scope, SettingTexts};
use std::fmt::Write;

const DATA_DIRECTORY: &str = "/var/lib/pollux";
const CONTROLLER_PORT: u16 = 9093;
/// Fewer voters do not outlast a failure.
const VOTERS_MIN: usize = 3;
const WILDCARDS: [&str; 3] = ["", "0.0.0.0", "[::]"];
/// 4.4-IV0. Pollux joins no quorum of an older release.
pub(super) const VOTING_LEVEL: i16 = 31;

/// These settings are about the old host or its place in the quorum. A name that ends in a dot is a prefix.
const OF_OLD_NODE: [&str; 14] = [
    "advertised.listeners",
    "broker.id",
    "broker.id.",
    "controller.quorum.auto.join.enable",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "cordoned.log.dirs",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "process.roles",
    "zookeeper.",
];

#[derive(Serialize)]
pub struct NodeFile {
    pub id: i32,
    pub host: String,
    pub broker: bool,
    pub controller: bool,
    /// The broker of Kafka whose settings it has.
    pub model: i32,
    /// The settings that have `MISSING_VALUE` as their value.
    pub missing: Vec<String>,
    /// The settings in which it follows its broker, and so differs from Kafka's controller.
    #[serde(skip)]
    pub(super) unlike_controller: Vec<String>,
    /// It has the paths of its broker's log directories.
    #[serde(skip)]
    pub(super) has_old_directories: bool,
    /// They may have passwords.
    #[serde(skip)]
    pub(super) settings: SettingTexts,
}

/// One entry of `listeners` or `advertised.listeners`.
pub(crate) struct Endpoint<'a> {
    pub name: &'a str,
    pub host: &'a str,
    pub port: &'a str,
}

pub(crate) fn endpoints(list: &str) -> impl Iterator<Item = Endpoint<'_>> {
    list.split(',').filter_map(|entry| {
        let (name, address) = entry.trim().split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        Some(Endpoint { name, host, port })
    })
}

/// The entry that other nodes use for the first controller listener. `value` gives the settings of a node.
pub(crate) fn controller_endpoint<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Option<Endpoint<'a>> {
    let name = value("controller.listener.names")?.split(',').next()?.trim();
    let lists = ["advertised.listeners", "listeners"].into_iter().filter_map(value);
    lists.flat_map(endpoints).find(|endpoint| endpoint.name.eq_ignore_ascii_case(name))
}

impl Endpoint<'_> {
    /// `HOST:PORT`, with the node's own host in place of a wildcard.
    pub(crate) fn address(&self, own_host: &str) -> String {
        format!("{}:{}", if WILDCARDS.contains(&self.host) { own_host } else { self.host }, self.port)
    }
}

/// The brokers come first. The source has at least one broker of Kafka.
pub(super) fn node_files(source: &Source, wishes: &Wishes) -> Vec<NodeFile> {
    let may_vote = source.brokers.values().all(|broker| broker.newest_level >= VOTING_LEVEL);
    let voters = source.voters.len().max(VOTERS_MIN).min(wishes.brokers.len());
    // An even number of voters outlasts no more failures than one fewer.
    let combined = if may_vote && wishes.controllers.is_empty() { voters.saturating_sub(1 - voters % 2) } else { 0 };
    let takes_votes = combined > 0 || !wishes.controllers.is_empty();
    let mut files = Vec::new();
    for ((at, node), (model, old)) in wishes.nodes().enumerate().zip(source.brokers.iter().cycle()) {
        let broker = at < wishes.brokers.len();
        let mut file = NodeFile {
            id: node.id,
            host: node.host.clone(),
            broker,
            controller: !broker || at < combined,
            model: *model,
            missing: Vec::new(),
            unlike_controller: Vec::new(),
            has_old_directories: false,
            settings: carried_over(source, &old.settings, node, &wishes.template),
        };
        file.add_own_settings(source, old);
        if wishes.settings_of(node.id).all(|it| it.name != "log.dirs") {
            file.keep_directories(old);
        }
        if let Some(Ok(controller)) = source.controller.as_ref().filter(|_| takes_votes) {
            let template =
                if controller.is_separate { wishes.controller_template.as_ref() } else { Some(&wishes.template) };
            let texts = carried_over(source, &controller.settings, node, template.unwrap_or(&SettingTexts::new()));
            file.follow_controller(controller, &texts);
        }
        file.unlike_controller.retain(|name| wishes.settings_of(node.id).all(|it| it.name != *name));
        file.settings.extend(wishes.settings_of(node.id).map(|it| (it.name.clone(), it.value.clone())));
        file.missing =
            file.settings.iter().filter(|(_, it)| *it == MISSING_VALUE).map(|(name, _)| name.clone()).collect();
        files.push(file);
    }
    let mut old: Vec<String> = source.voters.values().flatten().map(ToString::to_string).collect();
    if old.is_empty() {
        old.extend(source.brokers.values().take(1).flat_map(known_controllers));
    }
    let servers =
        Vec::from_iter(old.into_iter().chain(files.iter().filter_map(NodeFile::controller_address))).join(",");
    for file in &mut files {
        file.settings.entry("controller.quorum.bootstrap.servers".to_owned()).or_insert_with(|| servers.clone());
    }
    files
}

/// For a cluster that does not tell the addresses of its voters.
fn known_controllers(broker: &OldBroker) -> impl Iterator<Item = String> {
    let lists = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"].map(|name| broker.value(name));
    let entries = lists.into_iter().flatten().flat_map(|list| list.split(',')).filter(|entry| !entry.is_empty());
    entries.map(|entry| entry.split_once('@').map_or(entry, |(_, address)| address).trim().to_owned())
}

/// The old node's file, and its own dynamic settings, which belong to its node id. The cluster passes on its defaults.
fn carried_over(source: &Source, old: &[SettingEntry], node: &NewNode, template: &SettingTexts) -> SettingTexts {
    let is_own = |it: &SettingEntry| matches!(it.source, "static" | "node") || has_other_default(it);
    let old_hosts = old_hosts(source);
    let mut settings = SettingTexts::new();
    for setting in old.iter().filter(|it| is_own(it) && !is_of_old_node(&it.name)) {
        // A dynamic value has replaced that of the file.
        let in_file = template.get(&setting.name).filter(|_| setting.source != "node");
        let hidden = || in_file.map_or(MISSING_VALUE, String::as_str);
        let Some(value) = setting.value.as_deref().or(setting.sensitive.then(hidden)) else { continue };
        let mut value = value.to_owned();
        if setting.name.ends_with("sasl.jaas.config") {
            // The principal of a service names its host.
            for (host, end) in old_hosts.iter().flat_map(|host| [(host, '@'), (host, '"')]) {
                value = value.replace(&format!("/{host}{end}"), &format!("/{}{end}", node.host));
            }
        }
        settings.insert(setting.name.clone(), value);
    }
    settings
}

fn is_of_old_node(name: &str) -> bool {
    is_throttle(name) || is_among(&OF_OLD_NODE, name)
}

pub(super) fn is_throttle(name: &str) -> bool {
    name.ends_with(".throttled.rate") || name == "replica.alter.log.dirs.io.max.bytes.per.second"
}

/// Topics inherit this setting, and the broker's release has another default for it than Pollux.
fn has_other_default(setting: &SettingEntry) -> bool {
    let catalog = Catalog::get();
    let is_inherited =
        || catalog.settings(Scope::Topic).iter().flat_map(|it| &it.synonyms).any(|it| it.name == setting.name);
    let known = catalog.find(Scope::Broker, &setting.name).filter(|_| setting.source == "default");
    let differs = known
        .zip(setting.value.as_deref())
        .is_some_and(|(known, value)| known.parse(value).is_ok_and(|value| value != known.default_value()));
    differs && is_inherited()
}

fn old_hosts(source: &Source) -> SortedSet<&str> {
    let lists = source.brokers.values().flat_map(|it| [it.value("listeners"), it.value("advertised.listeners")]);
    lists.flatten().flat_map(endpoints).map(|endpoint| endpoint.host).filter(|host| !host.is_empty()).collect()
}

impl NodeFile {
    /// The text of a `server.properties`.
    pub fn text(&self) -> String {
        let mut text =
            format!("# Node {} of Pollux, with the settings of broker {} of Apache Kafka.\n", self.id, self.model);
        text.push_str("# log.dirs may list several drives. Each has to be an empty directory.\n");
        if !self.missing.is_empty() {
            text.push_str("# The cluster hides some values. Copy them from the files of the old nodes.\n");
        }
        text + &properties(self.settings.iter())
    }

    /// The address that the voters will use, if the node is a controller.
    pub fn controller_address(&self) -> Option<String> {
        let endpoint = controller_endpoint(|name| self.settings.get(name).map(String::as_str));
        endpoint.filter(|_| self.controller).map(|endpoint| endpoint.address(&self.host))
    }

    /// One directory would put all records on one drive.
    fn keep_directories(&mut self, old: &OldBroker) {
        let given = |name: &str| old.value(name).filter(|value| !value.is_empty());
        let several = given("log.dirs").or(given("log.dir")).filter(|list| self.broker && list.contains(','));
        let Some(list) = several else { return };
        self.has_old_directories = true;
        self.settings.insert("log.dirs".to_owned(), list.to_owned());
        self.settings.extend(given("metadata.log.dir").map(|path| ("metadata.log.dir".to_owned(), path.to_owned())));
    }

    /// `texts` are the settings of the old controller.
    fn follow_controller(&mut self, old: &OldController, texts: &SettingTexts) {
        take_decisions(&mut self.settings, texts);
        if !self.broker {
            take_all(&mut self.settings, texts);
        } else if self.controller {
            let listener = self.settings.get("controller.listener.names").cloned().unwrap_or_default();
            let differing = take_missing(&mut self.settings, texts, &listener);
            // One broker may differ from another in many ways.
            self.unlike_controller = if old.is_separate { differing } else { Vec::new() };
        }
    }

    fn add_own_settings(&mut self, source: &Source, old: &OldBroker) {
        let controllers = old.value("controller.listener.names").unwrap_or("CONTROLLER");
        let controllers: Vec<&str> = controllers.split(',').map(str::trim).collect();
        let of_broker = |list| {
            let all = endpoints(list).filter(|_| self.broker);
            all.filter(|endpoint| !controllers.iter().any(|name| name.eq_ignore_ascii_case(endpoint.name)))
        };
        let entry = |endpoint: &Endpoint<'_>, host: &str| format!("{}://{host}:{}", endpoint.name, endpoint.port);
        let bound = |it: Endpoint<'_>| entry(&it, if WILDCARDS.contains(&it.host) { it.host } else { &self.host });
        let old_listeners = old.value("listeners").unwrap_or_default();
        let mut listeners: Vec<String> = of_broker(old_listeners).map(bound).collect();
        let old_advertised = old.value("advertised.listeners").filter(|list| !list.is_empty()).unwrap_or(old_listeners);
        let advertised: Vec<String> = of_broker(old_advertised).map(|it| entry(&it, &self.host)).collect();
        if self.controller {
            let port = source.voters.values().flatten().next().map_or(CONTROLLER_PORT, |address| address.port);
            listeners.push(format!("{}://{}:{port}", controllers[0], self.host));
        }
        let roles = [self.broker.then_some("broker"), self.controller.then_some("controller")];
        let own = [
            ("node.id", self.id.to_string()),
            ("process.roles", Vec::from_iter(roles.into_iter().flatten()).join(",")),
            ("controller.listener.names", controllers[0].to_owned()),
            ("listeners", listeners.join(",")),
            ("advertised.listeners", advertised.join(",")),
            ("log.dirs", DATA_DIRECTORY.to_owned()),
        ];
        self.settings.extend(own.into_iter().filter(|(_, it)| !it.is_empty()).map(|(name, it)| (name.to_owned(), it)));
    }
}

/// One line for each setting, in the syntax of `java.util.Properties`.
pub(super) fn properties<'a>(settings: impl Iterator<Item = (&'a String, &'a String)>) -> String {
    let mut text = String::new();
    for (name, value) in settings {
        push_escaped(&mut text, name, |_, letter| " =:#!".contains(letter));
        text.push('=');
        push_escaped(&mut text, value, |at, letter| at == 0 && letter == ' ');
        text.push('\n');
    }
    text
}

fn push_escaped(out: &mut String, text: &str, needs_backslash: fn(usize, char) -> bool) {
    for (at, letter) in text.char_indices() {
        if letter == '\\' || needs_backslash(at, letter) {
            out.extend(['\\', letter]);
        } else if letter.is_ascii_graphic() || letter == ' ' {
            out.push(letter);
        } else {
            for unit in letter.encode_utf16(&mut [0; 2]) {
                write!(out, "\\u{unit:04x}").expect("a string takes any text");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_stays_the_value_of_its_setting() {
        let texts =
            [("a b=#", " RULE:[1:$1](.*@A\\.B)s/@.*//"), ("k", "one\nlog.dirs=/x\r\\"), ("#", "\u{e4}\u{1f600} ")];
        let settings: SettingTexts =
            texts.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let read = settings::java_properties(&properties(settings.iter())).into_iter().map(Result::unwrap);
        assert_eq!(read.map(|it| (it.name, it.value)).collect::<SettingTexts>(), settings);
    }
}
