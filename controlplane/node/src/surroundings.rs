//! What the components of the control plane share.

use crate::balancing::relay::orders::RelayOrders;
use crate::dataplane::link_end::DataplaneLink;
use crate::health::diagnosis::Diagnosis;
use crate::inquiries::Inquiries;
use crate::inquiries::loggers::Loggers;
use crate::metadata::effective_settings::EffectiveSettings;
use crate::metadata::pipeline::MetadataPipeline;
use crate::network::sockets::Sockets;
use base::{NodeId, Now};
use settings::BrokerSettings;

pub(crate) struct SharedParts {
    pub metadata: MetadataPipeline,
    pub link: DataplaneLink,
    pub sockets: Sockets,
    pub diagnosis: Diagnosis,
    pub relay_orders: RelayOrders,
    pub inquiries: Inquiries,
    pub loggers: Loggers,
    pub settings: EffectiveSettings,
}

impl SharedParts {
    pub fn new(node: NodeId, metadata: MetadataPipeline, settings: &BrokerSettings) -> SharedParts {
        SharedParts {
            sockets: Sockets::new(metadata.cluster_id()),
            metadata,
            link: DataplaneLink::default(),
            diagnosis: Diagnosis::default(),
            relay_orders: RelayOrders::default(),
            inquiries: Inquiries::default(),
            loggers: Loggers::new(node, Default::default()),
            settings: EffectiveSettings::new(node, settings.clone()),
        }
    }

    pub fn lend(&mut self, now: Now) -> Surroundings<'_> {
        let SharedParts { metadata, link, sockets, diagnosis, relay_orders, inquiries, loggers, settings } = self;
        Surroundings {
            metadata,
            link,
            sockets,
            diagnosis,
            relay_orders,
            inquiries,
            loggers,
            settings: settings.current(),
            now,
        }
    }
}

/// The rest of the node, lent to a component for one call.
pub(crate) struct Surroundings<'a> {
    pub metadata: &'a mut MetadataPipeline,
    pub link: &'a mut DataplaneLink,
    pub sockets: &'a mut Sockets,
    pub diagnosis: &'a mut Diagnosis,
    pub relay_orders: &'a mut RelayOrders,
    pub inquiries: &'a mut Inquiries,
    pub loggers: &'a mut Loggers,
    /// With the settings that are stored in the cluster.
    pub settings: &'a BrokerSettings,
    pub now: Now,
}
