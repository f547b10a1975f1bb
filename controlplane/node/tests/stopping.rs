//! A broker that stops stays in the metadata until its transactional producers know that their coordinator has moved.

use crate::common::cluster::{Cluster, STATIC_VOTERS};
use base::{ConnectionId, NodeId};
use link::ToControlPlane;
use pollux_node::{ControlPlaneEvent, ExitReason};
use std::time::Duration;
use wire::ErrorCode;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::{
    AddOffsetsToTxnRequest, FindCoordinatorRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest,
};

const SECOND: Duration = Duration::from_secs(1);
const MOMENT: Duration = Duration::from_millis(100);

/// Three nodes, and a producer that has just used its coordinator.
struct Scene {
    cluster: Cluster,
    coordinator: i32,
    request: AddOffsetsToTxnRequest,
}

impl Scene {
    fn new() -> Scene {
        let partitions = ["transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1"];
        let mut cluster = Cluster::of_three(&[STATIC_VOTERS, partitions[0], partitions[1]]);
        let find = FindCoordinatorRequest { key: "payer".into(), key_type: 1, ..Default::default() };
        cluster.ask(1, 3, &find);
        cluster.pass(SECOND);
        let coordinator = cluster.ask(1, 3, &find).node_id;
        let transactional_id = Some("payer".into());
        let init = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 60_000, ..Default::default() };
        let producer = (0..3).map(|_| cluster.ask(coordinator, 4, &init)).find(|it| it.error_code == 0).unwrap();
        let request = AddOffsetsToTxnRequest {
            transactional_id: "payer".into(),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            group_id: "billing".into(),
            ..Default::default()
        };
        assert_eq!(cluster.ask(coordinator, 3, &request).error_code, 0);
        Scene { cluster, coordinator, request }
    }

    fn stop(&mut self) {
        self.cluster.node(self.coordinator).event(ControlPlaneEvent::Stop);
    }

    fn time_to_end(&mut self) -> Duration {
        let took = self.cluster.until(|cluster| cluster.node(self.coordinator).end.is_some());
        assert_eq!(self.cluster.node(self.coordinator).end, Some(ExitReason::Stopped));
        took
    }

    fn witness(&self) -> i32 {
        self.coordinator % 3 + 1
    }

    fn is_listed(&mut self) -> bool {
        let brokers = &self.cluster.node(self.coordinator % 3 + 1).plane().brokers;
        brokers.iter().any(|broker| broker.id == NodeId(self.coordinator) && !broker.fenced)
    }

    fn start_maintenance(&mut self) {
        let name = settings::maintenance_mark(NodeId(self.coordinator)).into();
        let configs = vec![AlterableConfig { name, value: Some("true".into()), ..Default::default() }];
        let resource_type = image::resource_type::BROKER;
        let resources = vec![AlterConfigsResource { resource_type, configs, ..Default::default() }];
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        assert_eq!(self.cluster.ask(1, 1, &request).responses[0].error_code, 0);
        self.cluster.pass(MOMENT);
    }
}

#[test]
fn the_leaderships_move_at_once_and_the_broker_ends_when_the_producer_knows() {
    for is_in_maintenance in [false, true] {
        let mut scene = Scene::new();
        if is_in_maintenance {
            scene.start_maintenance();
        }
        scene.stop();
        let (coordinator, witness) = (scene.coordinator, scene.witness());
        assert!(scene.cluster.until(|cluster| cluster.led_by(coordinator, witness) == 0) < MOMENT);
        scene.cluster.pass(3 * SECOND);
        assert!(scene.is_listed() && !scene.cluster.node(coordinator).plane().stop_asked);
        assert_eq!(scene.cluster.ask(coordinator, 3, &scene.request).error_code, ErrorCode::NotCoordinator.code());
        assert!(scene.time_to_end() < MOMENT);
        assert!(!scene.is_listed());
    }
}

#[test]
fn a_silent_producer_delays_the_stop_for_six_seconds_after_its_last_request() {
    for (silence, least, most) in
        [(Duration::ZERO, 6 * SECOND, 6 * SECOND + MOMENT), (6 * SECOND, Duration::ZERO, MOMENT)]
    {
        let mut scene = Scene::new();
        scene.cluster.pass(silence);
        scene.stop();
        let took = scene.time_to_end();
        assert!((least..most).contains(&took), "{took:?}");
        assert!(!scene.is_listed(), "the controller has released the broker");
    }
}

#[test]
fn a_producer_that_has_gone_does_not_delay_the_stop() {
    let mut scene = Scene::new();
    let closed = ToControlPlane::ConnectionClosed(ConnectionId(7));
    scene.cluster.node(scene.coordinator).event(ControlPlaneEvent::Message(closed));
    scene.stop();
    assert!(scene.time_to_end() < MOMENT);
}

#[test]
fn no_producer_delays_a_stop_of_all_nodes() {
    let mut scene = Scene::new();
    (1..=3).for_each(|id| scene.cluster.node(id).event(ControlPlaneEvent::Stop));
    let coordinator = scene.coordinator;
    assert!(scene.cluster.until(|cluster| cluster.node(coordinator).plane().stop_asked) < MOMENT);
}
