//! An active controller with running brokers, whose records commit at once.

use super::{CLUSTER, now, options};
use base::{NodeId, Random, Uuid};
use pollux_controller::{Controller, ControllerOutcome, MetadataAppend, RequestContext};
use std::time::{Duration, Instant};
use wire::messages::*;
use wire::{RequestKind, ResponseKind};

pub struct Bench {
    pub controller: Controller,
    random: Random,
    pub log: Vec<image::MetadataRecord>,
}

impl Bench {
    pub fn with_brokers(count: i32) -> Bench {
        let mut bench = Bench { controller: Controller::new(options()), random: Random::from_seed(1), log: Vec::new() };
        let append = bench.controller.claim(0, now(0)).unwrap();
        bench.commit(&append);
        bench.register_brokers(count);
        bench
    }

    /// Does all work that is due at this time. Returns the most records of one event.
    pub fn poll(&mut self, millis: u64) -> usize {
        let mut most = 0;
        while let Some(append) = self.controller.poll(now(millis)) {
            most = most.max(append.records().count());
            self.commit(&append);
        }
        most
    }

    /// Sets or deletes one setting, and returns the error code with its message.
    pub fn configure(&mut self, resource_type: i8, resource: &str, name: &str, value: Option<&str>) -> (i16, String) {
        let config = incremental_alter_configs_request::AlterableConfig {
            name: name.into(),
            config_operation: value.is_none().into(),
            value: value.map(Into::into),
            ..Default::default()
        };
        let resources = vec![incremental_alter_configs_request::AlterConfigsResource {
            resource_type,
            resource_name: resource.into(),
            configs: vec![config],
            ..Default::default()
        }];
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        let ResponseKind::IncrementalAlterConfigs(response) = self.ask(request).0 else { unreachable!() };
        let result = &response.responses[0];
        (result.error_code, result.error_message.as_deref().unwrap_or_default().to_owned())
    }

    /// Returns the error code with its message.
    pub fn create(&mut self, name: &str, partitions: i32, replicas: i16, set: &[(&str, &str)]) -> (i16, String) {
        let config = |(name, value): &(&str, &str)| create_topics_request::CreatableTopicConfig {
            name: (*name).into(),
            value: Some((*value).into()),
            ..Default::default()
        };
        let topics = vec![create_topics_request::CreatableTopic {
            name: name.into(),
            num_partitions: partitions,
            replication_factor: replicas,
            configs: set.iter().map(config).collect(),
            ..Default::default()
        }];
        let request = CreateTopicsRequest { topics, ..Default::default() };
        let ResponseKind::CreateTopics(response) = self.ask(request).0 else { unreachable!() };
        (response.topics[0].error_code, response.topics[0].error_message.as_deref().unwrap_or_default().to_owned())
    }

    /// The response, the number of events, and the duration of the longest one.
    pub fn ask(&mut self, request: impl Into<RequestKind>) -> (ResponseKind, usize, Duration) {
        let request = request.into();
        let (mut events, mut longest) = (0, Duration::ZERO);
        loop {
            let version = request.api().stable_versions().max;
            let context = RequestContext {
                now: now(1_000),
                version,
                choices: &mut self.random,
                kraft_version: 1,
                requester: None,
            };
            let start = Instant::now();
            let outcome = self.controller.handle(context, &request);
            longest = longest.max(start.elapsed());
            events += 1;
            self.commit(outcome.append());
            if let ControllerOutcome::Done { response, .. } = outcome {
                return (response, events, longest);
            }
        }
    }

    fn commit(&mut self, append: &MetadataAppend) {
        self.log.extend(append.records().cloned());
        self.controller.on_committed(self.controller.next_offset() - 1);
    }

    fn register_brokers(&mut self, count: i32) {
        for id in 1..=count {
            let range = |name: &str, max| broker_registration_request::Feature {
                name: name.into(),
                min_supported_version: 0,
                max_supported_version: max,
                ..Default::default()
            };
            self.ask(BrokerRegistrationRequest {
                broker_id: id,
                cluster_id: CLUSTER.into(),
                incarnation_id: Uuid(id as u128),
                features: vec![
                    range("metadata.version", 33),
                    range("kraft.version", 1),
                    range("eligible.leader.replicas.version", 1),
                ],
                rack: None,
                log_dirs: vec![Uuid(1000 + id as u128)],
                ..Default::default()
            });
            self.heartbeat(id, false);
        }
    }

    pub fn heartbeat(&mut self, id: i32, fence: bool) -> (usize, Duration) {
        let epoch = self.controller.image().cluster.broker(NodeId(id)).map_or(0, |broker| broker.epoch.0);
        let (_, events, longest) = self.ask(BrokerHeartbeatRequest {
            broker_id: id,
            broker_epoch: epoch,
            current_metadata_offset: i64::MAX,
            want_fence: fence,
            ..Default::default()
        });
        (events, longest)
    }
}
