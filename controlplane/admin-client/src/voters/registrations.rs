//! Makes a cluster forget a node. Both functions return false if it was not registered.

use client::{ClientResult as Result, Cluster, Subject, Target, check};
use wire::ErrorCode;
use wire::messages::{UnregisterBrokerRequest, UnregisterControllerRequest};

pub fn unregister_broker(cluster: &mut Cluster, id: i32) -> Result<bool> {
    let request = UnregisterBrokerRequest { broker_id: id, ..Default::default() };
    cluster.retry_change(|cluster| {
        let response = cluster.call(Target::Controller, 0, &request)?;
        was_registered(response.error_code, response.error_message.as_deref(), id)
    })
}

pub fn unregister_controller(cluster: &mut Cluster, id: i32) -> Result<bool> {
    let request = UnregisterControllerRequest { controller_id: id, ..Default::default() };
    cluster.retry_change(|cluster| {
        let response = cluster.call(Target::Controller, 0, &request)?;
        was_registered(response.error_code, response.error_message.as_deref(), id)
    })
}

fn was_registered(code: i16, message: Option<&str>, id: i32) -> Result<bool> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::BrokerIdNotRegistered | ErrorCode::ControllerIdNotRegistered) => Ok(false),
        _ => check(code, message, Subject::Node(id)).map(|()| true),
    }
}
