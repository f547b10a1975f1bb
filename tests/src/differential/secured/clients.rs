//! The settings of the secured node, and the connections of its users.

use super::users::{ADMIN, OTHERS, PASSWORD, every_user};
use crate::differential::encoder::{Chosen, encode};
use crate::node::BrokerOptions;
use crate::raw::RawConnection;
use crate::{Result, wait};
use base::SortedMap;
use base::sorted_map::Entry;
use harness::secured_run::SecuredRun;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::Duration;
use wire::ApiKey;
use wire::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// Two listeners need a login with PLAIN. On the third, which prepares the node, everybody is a super user.
pub(super) fn options(broker_port: u16, controller_port: u16) -> BrokerOptions {
    let users = every_user().into_iter().chain(OTHERS.map(str::to_owned)).chain([ADMIN.to_owned()]);
    let users: Vec<String> = users.map(|user| format!("user_{user}={PASSWORD}")).collect();
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    let jaas = format!("{module} required username={ADMIN} password={PASSWORD} {};", users.join(" "));
    let transport = if SecuredRun::of_program().is_some() { "SSL" } else { "PLAINTEXT" };
    let protocols = format!("PLAINTEXT:{transport},OTHER:SASL_{transport},CONTROLLER:SASL_{transport}");
    let settings = [
        ("listener.security.protocol.map", protocols.as_str()),
        ("listener.name.other.plain.sasl.jaas.config", &jaas),
        ("listener.name.controller.plain.sasl.jaas.config", &jaas),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin;User:ANONYMOUS"),
        ("delegation.token.secret.key", PASSWORD),
        ("controller.quorum.append.linger.ms", "0"),
        ("group.coordinator.append.linger.ms", "0"),
        ("share.coordinator.state.topic.num.partitions", "8"),
        // Members get their assignments at once, and stay until the end.
        ("group.consumer.assignment.interval.ms", "0"),
        ("group.consumer.max.session.timeout.ms", "1800000"),
        ("group.consumer.session.timeout.ms", "1800000"),
        ("group.share.assignment.interval.ms", "0"),
        ("group.share.max.session.timeout.ms", "1800000"),
        ("group.share.session.timeout.ms", "1800000"),
        ("group.streams.assignment.interval.ms", "0"),
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.streams.max.session.timeout.ms", "1800000"),
        ("group.streams.session.timeout.ms", "1800000"),
    ];
    BrokerOptions {
        settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        second_listener: Some(broker_port),
        controller_listener: Some(controller_port),
        ..BrokerOptions::default()
    }
}

pub(super) struct Clients {
    broker: SocketAddr,
    controller: SocketAddr,
    /// By user and listener.
    connections: SortedMap<(String, SocketAddr), RawConnection>,
    chosen: Chosen,
    barriers: u32,
}

impl Clients {
    pub fn new(broker: SocketAddr, controller: SocketAddr, chosen: Chosen) -> Clients {
        Clients { broker, controller, connections: SortedMap::new(), chosen, barriers: 0 }
    }

    pub fn served(&mut self, listener: &str) -> Result<Vec<ApiKey>> {
        let told = self.ask(ADMIN, listener, ApiKey::ApiVersions, 0, &json!({}))?;
        let listed = told["answer"]["ApiKeys"].as_array().ok_or("ApiVersions has no answer")?;
        Ok(ApiKey::ALL.iter().copied().filter(|api| listed.iter().any(|one| one["ApiKey"] == api.code())).collect())
    }

    pub fn ask(&mut self, user: &str, listener: &str, api: ApiKey, version: i16, body: &Value) -> Result<Value> {
        let address = if listener == "controller" { self.controller } else { self.broker };
        let mut connection = match self.connections.entry((user.to_owned(), address)) {
            Entry::Occupied(open) => open,
            Entry::Vacant(place) => place.insert_entry(log_in(user, address)?),
        };
        let told = connection.get_mut().exchange(api, version, &encode(api, version, body, &self.chosen)?)?;
        let answer = &told["answer"];
        // The connection is closed or muted.
        if answer.is_null() || answer["ThrottleTimeMs"].as_i64().is_some_and(|time| time > 0) {
            connection.remove();
        }
        if let Some(hmac) = answer["Hmac"].as_str().filter(|hmac| !hmac.is_empty()) {
            hmac.clone_into(&mut self.chosen.hmac);
        }
        Ok(told)
    }

    /// Waits until all earlier changes are in force. Kafka shows a change a moment before it acts on it. It has acted
    /// when it shows the change after that.
    pub fn settle(&mut self) -> Result<()> {
        // The first change queues behind the topics that the broker creates on use.
        for listener in ["broker", "controller"] {
            self.barriers += 1;
            let value = f64::from(self.barriers);
            let change = json!({ "Entries": [[[["client-id", "barrier"]], [["producer_byte_rate", value]]]] });
            self.ask(ADMIN, listener, ApiKey::AlterClientQuotas, 1, &change)?;
            let question = json!({ "Components": [["client-id", 0, "barrier"]] });
            wait::until("a change to be in force", PATIENCE, || {
                let told = self.ask(ADMIN, "broker", ApiKey::DescribeClientQuotas, 1, &question)?;
                Ok((told["answer"]["Entries"][0]["Values"][0]["Value"] == value).then_some(()))
            })?;
        }
        Ok(())
    }
}

fn log_in(user: &str, address: SocketAddr) -> Result<RawConnection> {
    let mut raw = RawConnection::new(address);
    raw.ask(1, &SaslHandshakeRequest { mechanism: "PLAIN".into() }.into())?;
    let auth_bytes = format!("\0{user}\0{PASSWORD}").into();
    let told = raw.ask(2, &SaslAuthenticateRequest { auth_bytes, ..Default::default() }.into())?;
    if told["answer"]["ErrorCode"] == 0 { Ok(raw) } else { Err(format!("{user} cannot log in: {told}").into()) }
}
