//! Decides whether a node uses the store, and checks the rules that hold only with tiered storage.

use crate::broker::BrokerSettings;
use crate::input::findings::{Findings, Place};
use crate::input::item::Item;
use crate::input::tier_names::{ENABLE, REPLICATION_FACTOR};
use crate::node::data_directory::HostPaths;
use crate::node::kafka_settings::{broker_settings, item_named_in};
use crate::requests::reconfigure::ensure_retention;
use crate::security::providers::ConfigProviders;
use crate::tier::budgets::TierSettings;
use crate::tier::location::{Cloud, StoreRoot};
use crate::tier::store::StoreSettings;
use crate::tier::texts::TierTexts;

/// The store of a broker with tiered storage. Adds the settings of `__remote_log_metadata` and the upload rate to `broker`.
pub(crate) fn store_of_node(
    items: &[Item],
    broker: &mut BrokerSettings,
    providers: &ConfigProviders,
    host: &HostPaths<'_>,
    findings: &mut Findings,
) -> Option<StoreSettings> {
    let item = |name: &str| items.iter().find(|item| item.key.identity() == name);
    if !broker.typed().remote_log_storage_system_enable {
        findings.warn(item("tier.store")?.place.says(format!("tier.store has no effect without {ENABLE}=true")));
        return None;
    }
    if let Err(error) = ensure_retention(broker) {
        findings.refuse(item_named_in(&error.0, items.iter()).map_or(&Place::Whole, |item| &item.place).says(error.0));
    }
    let cluster = broker.cluster();
    if !cluster.is_broker {
        return None;
    }
    let mut texts = TierTexts::new(items, providers, findings);
    let mut file = broker.file().clone();
    file.extend(texts.take_metadata_topic(findings));
    file.extend(texts.take_upload_rate());
    *broker = broker_settings(items, file, findings)?;
    let replicas = TierSettings::of(broker).metadata_topic.replication_factor;
    if let Some(item) = item(REPLICATION_FACTOR).filter(|_| replicas > 1 && !cluster.has_peers) {
        findings.warn(item.place.says(format!(
            "{REPLICATION_FACTOR} is {replicas}, but the cluster has 1 node, so no segment can be copied unless \
             __remote_log_metadata exists already; set it to 1"
        )));
    }
    let store = StoreSettings::read(texts, host, findings)?;
    if store.encryption.is_some() && !matches!(store.location.root, StoreRoot::Bucket(Cloud::S3, _)) {
        let advice = "tier.encryption and tier.kms_key_id work only with s3://; remove them, and let the store encrypt";
        findings.refuse(Place::Whole.says(advice));
    }
    Some(store)
}
