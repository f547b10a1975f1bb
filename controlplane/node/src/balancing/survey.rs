//! Asks the brokers for the sizes of their replicas, and for their settings.

use super::answers::SurveyAnswers;
use crate::network::events::PeerKind;
use crate::network::peer_client::{PeerClient, PeerRequest};
use crate::network::sockets::{PeerAddress, Sockets};
use crate::surroundings::Surroundings;
use balancer::{RecordRules, ReplicaSizes};
use base::{Monotonic, NodeId};
use image::resource_type;
use std::time::Duration;
use wire::messages::DescribeConfigsRequest;
use wire::messages::describe_configs_request::DescribeConfigsResource;
use wire::{ApiKey, ErrorCode, RequestKind, ResponseKind};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub(super) enum Subject {
    Sizes,
    Settings,
}

struct Question {
    broker: NodeId,
    subject: Subject,
}

impl PeerRequest for Question {
    const PEER: PeerKind = PeerKind::Broker;

    fn api(&self) -> ApiKey {
        match self.subject {
            Subject::Sizes => ApiKey::DescribeLogDirs,
            Subject::Settings => ApiKey::DescribeConfigs,
        }
    }

    fn in_version(&self, version: i16) -> Result<RequestKind, String> {
        Ok(match self.subject {
            Subject::Sizes => ReplicaSizes::request(version).into(),
            Subject::Settings => {
                let resource = DescribeConfigsResource {
                    resource_type: resource_type::BROKER,
                    resource_name: self.broker.to_string().into(),
                    configuration_keys: Some(RecordRules::broker_settings().map(Into::into).collect()),
                    ..Default::default()
                };
                DescribeConfigsRequest { resources: vec![resource], ..Default::default() }.into()
            }
        })
    }
}

pub(super) struct BrokerSurvey {
    brokers: PeerClient<Question>,
    /// `None` between two surveys.
    answers: Option<SurveyAnswers>,
    unanswered: usize,
}

impl Default for BrokerSurvey {
    fn default() -> BrokerSurvey {
        BrokerSurvey { brokers: PeerClient::new("balancer".to_owned(), REQUEST_TIMEOUT), answers: None, unanswered: 0 }
    }
}

impl BrokerSurvey {
    pub fn is_idle(&self) -> bool {
        self.answers.is_none()
    }

    pub fn begin(&mut self, subjects: &[Subject], node: &Surroundings<'_>) {
        debug_assert!(self.is_idle());
        self.answers = Some(SurveyAnswers::default());
        let listener = node.settings.cluster().inter_broker_listener;
        for broker in node.metadata.controller().image().cluster.brokers.values().filter(|broker| broker.is_active()) {
            let Some(address) = PeerAddress::of_broker(broker, &listener) else {
                report_unmeasured(broker.id, &format!("it has no listener {listener}"));
                continue;
            };
            for &subject in subjects {
                self.brokers.send(address.clone(), Question { broker: broker.id, subject }, node.now.monotonic);
                self.unanswered += 1;
            }
        }
    }

    pub fn abandon(&mut self, sockets: &mut Sockets) {
        self.brokers.abandon(sockets, |_| true);
        self.answers = None;
        self.unanswered = 0;
    }

    pub fn advance(&mut self, sockets: &mut Sockets, now: Monotonic) {
        for (Question { broker, .. }, response) in self.brokers.advance(sockets, now) {
            let answers = self.answers.as_mut().expect("a survey has asked");
            self.unanswered -= 1;
            match response {
                Some(ResponseKind::DescribeLogDirs(response)) => match response.error_code {
                    0 => answers.add_directories(broker, response.results),
                    code => report_unmeasured(broker, &ErrorCode::name_of(code).to_string()),
                },
                Some(ResponseKind::DescribeConfigs(response)) => {
                    for result in response.results {
                        match result.error_code {
                            0 => answers.add_settings(broker, &result.configs),
                            code => report_unmeasured(broker, &ErrorCode::name_of(code).to_string()),
                        }
                    }
                }
                _ => report_unmeasured(broker, "it does not answer"),
            }
        }
    }

    /// Returns the answers when each broker has answered or failed. That ends the survey.
    pub fn take_answers(&mut self) -> Option<SurveyAnswers> {
        self.answers.take_if(|_| self.unanswered == 0)
    }

    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.brokers.next_deadline()
    }
}

fn report_unmeasured(broker: NodeId, reason: &str) {
    tracing::warn!(
        %broker,
        reason,
        "balancing cannot read the sizes or settings of a broker, and gives it no replicas. Check that this node has the \
         brokers' inter.broker.listener.name with its security settings, and Describe and DescribeConfigs on the cluster"
    );
}
