//! Reads the settings of the two plugins that Pollux stands in for: Kafka's `LocalTieredStorage`, and Aiven's.

use crate::input::findings::{Finding, Findings};
use crate::input::tier_names::STORAGE_PREFIX;
use crate::tier::location::{Cloud, StoreLayout, StoreLocation, StoreRoot, bucket, checked_prefix};
use crate::tier::texts::{Given, TierTexts};

const LOCAL: &str = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage";
const AIVEN: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
const TOPIC_BASED: &str = "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager";

/// The name under which credentials in a cloud's own notation are kept. Only the settings of a plugin give them.
pub(super) const CREDENTIALS_TEXT: &str = "credentials";

/// A storage backend of Aiven's plugin. The names of its settings follow `rsm.config.storage.`.
struct Backend {
    class: &'static str,
    cloud: Option<Cloud>,
    /// The setting that names the bucket or the directory.
    root: &'static str,
    /// Its other settings, each with the one of Pollux that means the same.
    aliases: &'static [(&'static str, &'static str)],
}

const BACKENDS: [Backend; 4] = [
    Backend {
        class: "io.aiven.kafka.tieredstorage.storage.s3.S3Storage",
        cloud: Some(Cloud::S3),
        root: "s3.bucket.name",
        aliases: &[
            ("s3.endpoint.url", "tier.endpoint"),
            ("s3.region", "tier.region"),
            ("s3.path.style.access.enabled", "tier.path_style"),
            ("s3.storage.class", "tier.storage_class"),
            ("s3.api.call.timeout", "tier.request_timeout_ms"),
            ("aws.access.key.id", "tier.access_key_id"),
            ("aws.secret.access.key", "tier.secret_access_key"),
            ("aws.session.token", "tier.session_token"),
            ("aws.credentials.file", "tier.credentials_file"),
        ],
    },
    Backend {
        class: "io.aiven.kafka.tieredstorage.storage.gcs.GcsStorage",
        cloud: Some(Cloud::Google),
        root: "gcs.bucket.name",
        aliases: &[
            ("gcs.endpoint.url", "tier.endpoint"),
            ("gcs.credentials.path", "tier.credentials_file"),
            ("gcs.credentials.json", CREDENTIALS_TEXT),
            ("gcs.credentials.default", "tier.metadata_service"),
        ],
    },
    Backend {
        class: "io.aiven.kafka.tieredstorage.storage.azure.AzureBlobStorage",
        cloud: Some(Cloud::Azure),
        root: "azure.container.name",
        aliases: &[
            ("azure.endpoint.url", "tier.endpoint"),
            ("azure.account.name", "tier.access_key_id"),
            ("azure.account.key", "tier.secret_access_key"),
            ("azure.sas.token", "tier.session_token"),
            ("azure.connection.string", CREDENTIALS_TEXT),
        ],
    },
    Backend {
        class: "io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage",
        cloud: None,
        root: "root",
        aliases: &[],
    },
];

/// Settings of Aiven's plugin, each with the only value that Pollux supports, and the reason.
const FIXED: [(&str, &str, &str); 4] = [
    (
        "compression.enabled",
        "false",
        "Pollux cannot read or write compressed objects; use the topic's compression.type",
    ),
    ("encryption.enabled", "false", "Pollux cannot read or write encrypted objects; let the bucket encrypt them"),
    ("segment.format", "kafka", "Pollux stores segments only in Kafka's format"),
    ("storage.proxy.host", "", "Pollux has no client for SOCKS; name a proxy for HTTP in the variable HTTPS_PROXY"),
];

/// Refuses the settings with which Kafka would keep the objects or their metadata in another way.
pub(super) fn refuse_unsupported(texts: &mut TierTexts, findings: &mut Findings) {
    for (name, supported, why) in FIXED {
        if let Some(given) = texts.take(&format!("{STORAGE_PREFIX}{name}")).filter(|given| !given.is_word(supported)) {
            findings.refuse(given.says(&format!("is refused: {why}")));
        }
    }
    if let Some(class) = texts.take("remote.log.metadata.manager.class.name").filter(|one| one.text != TOPIC_BASED) {
        findings.refuse(unknown_class(&class, &[TOPIC_BASED]));
    }
}

/// The store that the plugin's settings name. None without a plugin.
pub(super) fn plugin_store(texts: &mut TierTexts) -> Result<Option<(StoreLocation, StoreLayout)>, Finding> {
    let Some(class) = texts.take("remote.log.storage.manager.class.name") else { return Ok(None) };
    match class.text.as_str() {
        LOCAL => Ok(Some((StoreLocation::directory(&required(texts, "dir", &class)?.text), StoreLayout::Local))),
        AIVEN => Ok(Some((aiven_location(texts, &class)?, StoreLayout::Aiven))),
        _ => Err(unknown_class(&class, &[LOCAL, AIVEN])),
    }
}

fn aiven_location(texts: &mut TierTexts, plugin: &Given) -> Result<StoreLocation, Finding> {
    let class = required(texts, "storage.backend.class", plugin)?;
    let backend = BACKENDS.iter().find(|backend| backend.class == class.text);
    let backend = backend.ok_or_else(|| unknown_class(&class, &BACKENDS.map(|backend| backend.class)))?;
    for (theirs, ours) in backend.aliases {
        texts.alias(&format!("{STORAGE_PREFIX}storage.{theirs}"), ours);
    }
    let name = required(texts, &format!("storage.{}", backend.root), &class)?;
    let root = match backend.cloud {
        Some(cloud) => bucket(cloud, &name.text, &name)?,
        None => StoreRoot::Directory(name.text.into()),
    };
    let prefix = texts.take("rsm.config.key.prefix").map(|given| checked_prefix(&given.text, &given)).transpose()?;
    Ok(StoreLocation { root, prefix: prefix.unwrap_or_default() })
}

fn required(texts: &mut TierTexts, name: &str, class: &Given) -> Result<Given, Finding> {
    let name = format!("{STORAGE_PREFIX}{name}");
    texts.take(&name).ok_or_else(|| class.says(&format!("names a class that needs {name}")))
}

fn unknown_class(class: &Given, known: &[&str]) -> Finding {
    class.says(&format!("is refused: Pollux cannot load {}; it supports {}", class.text, known.join(", ")))
}
