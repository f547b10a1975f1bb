//! The settings that hold on this node: the configuration file, and above it what the cluster's metadata says about
//! brokers.

use base::NodeId;
use link::ConfigResource;
use settings::{BrokerSettings, SettingTexts};
use view::View;

#[derive(Debug)]
pub(crate) struct EffectiveSettings {
    node: NodeId,
    file: BrokerSettings,
    /// The overrides for all brokers and for this one, as they were last applied.
    applied: Option<(SettingTexts, SettingTexts)>,
}

impl EffectiveSettings {
    pub(crate) fn new(node: NodeId, file: BrokerSettings) -> EffectiveSettings {
        EffectiveSettings { node, file, applied: None }
    }

    /// The settings under this view, if they differ from those of the last call. Every core has to resolve the settings
    /// of all its topics again when they change.
    pub(crate) fn if_changed(&mut self, view: &View) -> Option<BrokerSettings> {
        let texts = |resource| SettingTexts::from_iter(view.overrides(&resource).iter().cloned());
        let overrides = (texts(ConfigResource::BrokerDefault), texts(ConfigResource::Broker(self.node)));
        if self.applied.as_ref() == Some(&overrides) {
            return None;
        }
        // The control plane logs which overrides are ignored.
        let (settings, _) = self.file.with_dynamic(&overrides.0, &overrides.1);
        self.applied = Some(overrides);
        Some(settings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use link::{Provenance, ViewChange, ViewPart};
    use view::ViewBuilder;

    #[test]
    fn settings_are_given_only_when_they_have_changed() {
        let file = settings::NodeConfig::laptop(&[]).unwrap().broker;
        let mut effective = EffectiveSettings::new(NodeId(1), file);
        let mut builder = ViewBuilder::new("c".into(), View::default());
        let mut retention = |changes, offset| {
            let provenance =
                Provenance { cluster_id: "c".into(), quorum_epoch: 1, metadata_offset: offset, caught_up: true };
            let part = ViewPart { provenance, is_whole: offset == 1, last: true, changes };
            let view = builder.apply(part).unwrap().unwrap();
            let settings = effective.if_changed(&view)?;
            settings.value("log.retention.bytes").and_then(settings::Value::as_integer)
        };
        let set = |resource, value: &str| ViewChange::Config {
            resource,
            entries: vec![("log.retention.bytes".into(), value.into())],
        };
        assert_eq!(retention(vec![], 1), Some(-1));
        assert_eq!(retention(vec![], 2), None);
        assert_eq!(retention(vec![set(ConfigResource::Topic("t".into()), "5")], 3), None);
        assert_eq!(retention(vec![set(ConfigResource::BrokerDefault, "1000")], 4), Some(1000));
        assert_eq!(retention(vec![set(ConfigResource::Broker(NodeId(2)), "5")], 5), None);
        assert_eq!(retention(vec![set(ConfigResource::Broker(NodeId(1)), "2000")], 6), Some(2000));
    }
}
