//! The steps of the life cycle, one at a time.

use super::*;
use crate::dataplane::link_end::tests::hello;
use base::NodeId;
use std::sync::Arc;
use wire::messages::RegisterBrokerRecord;

/// Calls the test with a broker that has asked for its first registration.
fn with_broker(test: impl FnOnce(&mut LifeCycle, BrokerContext<'_>)) {
    let settings = settings::NodeConfig::laptop(&[]).unwrap().broker;
    let identity = BrokerIdentity::new(NodeId(1), "cluster", &settings);
    let context = BrokerContext {
        now: Monotonic::ZERO,
        hello: &hello(),
        stored: Some(&Default::default()),
        is_served: false,
        image: &MetadataImage::default(),
        settings: &settings,
        has_other_nodes: false,
        has_caught_up: true,
        dataplane_is_silent: false,
        drives: &Default::default(),
    };
    let mut broker = LifeCycle::new(identity, None, None, Random::from_seed(1));
    assert_eq!(requested(&broker.advance(&context)), [BrokerStep::CatchUp]);
    broker.on_result(BrokerStep::CatchUp, Some(&wire::messages::DescribeQuorumResponse::default().into()), &context);
    assert!(matches!(broker.advance(&context)[..], [BrokerAction::StoreRun(_)]));
    assert_eq!(broker.advance(&context), [], "the file is being written");
    broker.on_run_stored();
    assert_eq!(requested(&broker.advance(&context)), [BrokerStep::Register]);
    test(&mut broker, context);
}

fn requested(actions: &[BrokerAction]) -> Vec<BrokerStep> {
    let step = |action: &BrokerAction| if let BrokerAction::Request(step, _) = action { Some(*step) } else { None };
    actions.iter().filter_map(step).collect()
}

fn image(broker_epoch: i64, fenced: bool) -> MetadataImage {
    let record = RegisterBrokerRecord { broker_id: 1, broker_epoch, fenced, ..Default::default() };
    let mut image = MetadataImage::default();
    image.cluster.brokers.insert(NodeId(1), Arc::new(BrokerRegistration::from_record(&record)));
    image
}

fn serve(broker: &mut LifeCycle, context: BrokerContext<'_>) {
    let registered = BrokerRegistrationResponse { broker_epoch: 7, ..Default::default() }.into();
    broker.on_result(BrokerStep::Register, Some(&registered), &context);
    assert_eq!(broker.advance(&context), [], "the replicas have no directories yet");
    assert!(broker.end_placing_if(|| true));
    assert_eq!(requested(&broker.advance(&context)), [BrokerStep::Heartbeat]);
    let unfenced = BrokerHeartbeatResponse { is_fenced: false, ..Default::default() }.into();
    assert_eq!(broker.on_result(BrokerStep::Heartbeat, Some(&unfenced), &context), []);
    for image in [&image(6, false), &image(7, true)] {
        assert_eq!(broker.advance(&BrokerContext { image, ..context }), [], "the image lags");
    }
    let image = &image(7, false);
    assert_eq!(broker.advance(&BrokerContext { image, has_caught_up: false, ..context }), []);
    assert!(matches!(broker.advance(&BrokerContext { image, ..context })[..], [BrokerAction::Serve { .. }]));
}

#[test]
fn a_broker_serves_when_its_image_has_the_registration_and_the_unfence() {
    with_broker(|broker, context| {
        serve(broker, context);
        assert_eq!((broker.phase(), broker.epoch()), (BrokerPhase::Serving, Some(7)));
    });
}

#[test]
fn a_broker_without_its_data_plane_sends_no_heartbeats() {
    with_broker(|broker, mut context| {
        serve(broker, context);
        context.now = broker.next_deadline().unwrap();
        context.dataplane_is_silent = true;
        assert_eq!(broker.advance(&context), []);
        context.now = broker.next_deadline().unwrap();
        context.dataplane_is_silent = false;
        assert_eq!(requested(&broker.advance(&context)), [BrokerStep::Heartbeat]);
    });
}

#[test]
fn a_refused_registration_is_repeated_after_a_pause() {
    with_broker(|broker, mut context| {
        let refused = BrokerRegistrationResponse { error_code: 1, ..Default::default() }.into();
        assert_eq!(broker.on_result(BrokerStep::Register, Some(&refused), &context), []);
        assert_eq!(broker.advance(&context), []);
        context.now = broker.next_deadline().unwrap();
        assert_ne!(broker.advance(&context), []);
    });
}

#[test]
fn a_broker_asks_to_leave_although_an_earlier_heartbeat_times_out() {
    with_broker(|broker, mut context| {
        serve(broker, context);
        context.now = broker.next_deadline().unwrap();
        assert_eq!(requested(&broker.advance(&context)), [BrokerStep::Heartbeat]);
        broker.leave(true);
        broker.on_result(BrokerStep::Heartbeat, None, &context);
        assert_eq!(requested(&broker.advance(&context)), [BrokerStep::Leave]);
        broker.on_result(BrokerStep::Leave, None, &context);
        assert!(broker.has_left());
    });
}

#[test]
fn a_broker_that_is_shut_down_for_an_earlier_run_registers_again() {
    with_broker(|broker, mut context| {
        serve(broker, context);
        context.now = broker.next_deadline().unwrap();
        broker.advance(&context);
        let shut_down = BrokerHeartbeatResponse { should_shut_down: true, ..Default::default() }.into();
        broker.on_result(BrokerStep::Heartbeat, Some(&shut_down), &context);
        context.now = broker.next_deadline().unwrap();
        assert_eq!(requested(&broker.advance(&context)), [BrokerStep::CatchUp]);
    });
}

#[test]
fn a_member_asks_for_its_fence_when_its_last_directory_fails() {
    with_broker(|broker, context| {
        serve(broker, context);
        let mut image = image(7, false);
        let mut own = BrokerRegistration::clone(image.cluster.broker(NodeId(1)).unwrap());
        own.directories = [Uuid(1), Uuid(2)].into();
        image.cluster.brokers.insert(NodeId(1), Arc::new(own));
        for (failed, has_other_nodes, expected) in [(1, true, false), (2, false, false), (2, true, true)] {
            let state = |id| if id <= failed { link::DriveState::Failed } else { link::DriveState::Working };
            let drives = [1, 2].map(|id| link::Drive { id: Uuid(id), state: state(id), ..Default::default() });
            let hello = link::DataplaneHello { drives: drives.into(), ..hello() };
            let actions = broker.heartbeat(&BrokerContext { image: &image, hello: &hello, has_other_nodes, ..context });
            assert!(format!("{actions:?}").contains(&format!("want_fence: {expected}")), "{actions:?}");
        }
    });
}

#[test]
fn a_member_asks_for_its_fence_if_the_controller_ignores_a_failed_directory() {
    with_broker(|broker, context| {
        serve(broker, context);
        let mut image = image(7, false);
        let mut own = BrokerRegistration::clone(image.cluster.broker(NodeId(1)).unwrap());
        own.directories = [Uuid(1), Uuid(2)].into();
        image.cluster.brokers.insert(NodeId(1), Arc::new(own));
        let drives = [(1, link::DriveState::Working), (2, link::DriveState::Failed)];
        let drives = drives.map(|(id, state)| link::Drive { id: Uuid(id), state, ..Default::default() });
        let hello = &link::DataplaneHello { drives: drives.into(), ..hello() };
        let drives = &crate::drives::Drives::new(hello, context.now);
        let settings = &settings::NodeConfig::laptop(&["log.dir.failure.timeout.ms=5000".into()]).unwrap().broker;
        for (seconds, expected) in [(4, false), (5, true)] {
            let now = context.now + Duration::from_secs(seconds);
            let context =
                BrokerContext { image: &image, hello, drives, settings, now, has_other_nodes: true, ..context };
            assert!(format!("{:?}", broker.heartbeat(&context)).contains(&format!("want_fence: {expected}")));
        }
    });
}
