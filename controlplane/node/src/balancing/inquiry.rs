//! The requests by which balancing learns about a broker.

use crate::network::events::PeerKind;
use crate::network::peer_client::{PeerClient, PeerRequest};
use balancer::{RecordRules, ReplicaSizes};
use base::NodeId;
use image::resource_type;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use wire::messages::DescribeConfigsRequest;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::{ApiKey, RequestKind};

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Subject {
    Sizes,
    /// The controller names the settings, because a relay may run a release that compares fewer.
    Settings(Vec<String>),
}

impl Subject {
    pub fn settings() -> Subject {
        Subject::Settings(RecordRules::broker_settings().map(str::to_owned).collect())
    }

    pub fn api(&self) -> ApiKey {
        match self {
            Subject::Sizes => ApiKey::DescribeLogDirs,
            Subject::Settings(_) => ApiKey::DescribeConfigs,
        }
    }
}

/// It travels between nodes, so see `relay::messages` before you change it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Inquiry {
    pub broker: NodeId,
    pub subject: Subject,
}

pub(super) trait HasInquiry: Send + 'static {
    fn inquiry(&self) -> &Inquiry;
}

/// Sends the inquiry of a `T` to the inter-broker listener of its broker.
pub(super) struct InquiryCall<T>(pub T);

pub(super) fn new_client<T: PeerRequest>() -> PeerClient<T> {
    PeerClient::new("balancer".to_owned(), REQUEST_TIMEOUT)
}

impl<T: HasInquiry> PeerRequest for InquiryCall<T> {
    const PEER: PeerKind = PeerKind::Broker;

    fn api(&self) -> ApiKey {
        self.0.inquiry().subject.api()
    }

    fn in_version(&self, version: i16) -> Result<RequestKind, String> {
        let Inquiry { broker, subject } = self.0.inquiry();
        Ok(match subject {
            Subject::Sizes => ReplicaSizes::request(version).into(),
            Subject::Settings(names) => {
                let resource = DescribeConfigsResource {
                    resource_type: resource_type::BROKER,
                    resource_name: broker.to_string().into(),
                    configuration_keys: Some(names.iter().map(|name| name.as_str().into()).collect()),
                    ..Default::default()
                };
                DescribeConfigsRequest { resources: vec![resource], ..Default::default() }.into()
            }
        })
    }
}
