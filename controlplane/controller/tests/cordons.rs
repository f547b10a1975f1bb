//! When the controller stores `cordoned.log.dirs`.

use crate::common::{JavaRandom, now, options};
use access::{Authorizer, Caller};
use image::{MetadataVersion, resource_type};
use pollux_controller::{
    Controller, ControllerOptions, ControllerOutcome, RequestContext, Requester, bootstrap_records,
};
use wire::messages::IncrementalAlterConfigsRequest;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::{ApiKey, ErrorCode, ResponseKind};

fn cordon(level: MetadataVersion, is_forwarded: bool) -> i16 {
    let bootstrap = bootstrap_records(level, &Default::default());
    let mut controller = Controller::new(ControllerOptions { bootstrap, ..options() });
    let _ = controller.claim(0, now(0)).expect("a new cluster starts");
    let caller = Caller { principal: base::Principal::anonymous(), address: [127, 0, 0, 1].into() };
    let rights = Authorizer::default().rights(ApiKey::IncrementalAlterConfigs, caller);
    let requester = Requester { rights, mutation_quota: None, has_authenticated: false, is_forwarded };
    let config = AlterableConfig { name: "cordoned.log.dirs".into(), value: Some("*".into()), ..Default::default() };
    let resource = AlterConfigsResource {
        resource_type: resource_type::BROKER,
        resource_name: "1".into(),
        configs: vec![config],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let choices = &mut JavaRandom::new(0);
    let context = RequestContext { now: now(0), version: 1, choices, kraft_version: 1, requester: Some(&requester) };
    match controller.handle(context, &request.into()) {
        ControllerOutcome::Done { response: ResponseKind::IncrementalAlterConfigs(response), .. } => {
            response.responses[0].error_code
        }
        _ => panic!("the request is decided at once"),
    }
}

#[test]
fn a_cordon_needs_the_check_of_a_broker_and_no_metadata_version() {
    assert_eq!(cordon(MetadataVersion(30), true), ErrorCode::None.code());
    assert_eq!(cordon(MetadataVersion(29), true), ErrorCode::None.code());
    assert_eq!(cordon(MetadataVersion(30), false), ErrorCode::InvalidConfig.code());
}
