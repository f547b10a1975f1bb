//! GetTelemetrySubscriptions, PushTelemetry and `kafka-client-metrics`, on a node that receives client telemetry.
//! All intervals are minutes, so no result depends on the speed of the machine.

use super::case::CaseContext;
use crate::cases::telemetry_node::{PUSH_BYTES_MAX, TelemetryNode};
use crate::differential::advertised_apis;
use crate::node::NODE_PATIENCE;
use crate::{Result, jvm, wait};
use base::Uuid;
use batch::{Codec, Compression};
use bytes::Bytes;
use perf::client::{Connection, api_versions_request};
use serde_json::{Value, json};
use std::net::SocketAddr;
use wire::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest};
use wire::{ApiKey, ErrorCode};

/// Each client's instance id is this plus a number. No part of it is zero, since subscription ids depend on all parts.
const FIRST_ID: u128 = 0x0123_4567_89ab_cdef_1357_9bdf_0000_0000;

pub(super) fn requests(context: &mut CaseContext<'_>) -> Result<Value> {
    let node = TelemetryNode::start(context)?;
    let mut run = Run { context, node: &node, clients: 0 };
    let seen = json!({
        "advertised": [advertised(context.address())?, advertised(node.address())?],
        "ids": run.ids()?,
        "changes": run.changes()?,
        "matching": run.matching()?,
        "order": run.order()?,
        "payloads": run.payloads()?,
        "values": run.values()?,
        "listed": node.tool(context, "--list")?,
        "described": node.tool(context, "--describe --name software")?,
    });
    node.stop()?;
    Ok(seen)
}

fn advertised(address: SocketAddr) -> Result<Value> {
    let apis = advertised_apis(address)?;
    let versions = |api| apis.get(&api).map(|versions| [versions.min, versions.max]);
    Ok(json!([versions(ApiKey::GetTelemetrySubscriptions), versions(ApiKey::PushTelemetry)]))
}

fn recorded_push(client: &str) -> Result<Vec<u8>> {
    Ok(std::fs::read(jvm::folder().join(format!("golden/telemetry/{client}.otlp")))?)
}

fn compressed(codec: Codec, raw: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    Compression::from(codec).compress(raw, &mut bytes);
    bytes
}

struct Client {
    connection: Connection,
    instance: Uuid,
    subscription: i32,
}

impl Client {
    fn ask(&mut self) -> Result<GetTelemetrySubscriptionsResponse> {
        let request = GetTelemetrySubscriptionsRequest { client_instance_id: self.instance, ..Default::default() };
        let response = self.connection.call(0, &request)?;
        if response.error_code == ErrorCode::None.code() {
            self.subscription = response.subscription_id;
        }
        Ok(response)
    }

    /// Kafka has several prefixes in the order of a hash table, and its subscription id depends on that order.
    fn get(&mut self) -> Result<String> {
        let mut response = self.ask()?;
        if response.requested_metrics.len() > 1 {
            response.requested_metrics.sort();
            response.subscription_id = 0;
        }
        Ok(format!("{response:?}"))
    }

    fn push_with(&mut self, change: impl FnOnce(&mut PushTelemetryRequest)) -> Result<String> {
        let mut request = PushTelemetryRequest {
            client_instance_id: self.instance,
            subscription_id: self.subscription,
            ..Default::default()
        };
        change(&mut request);
        Ok(format!("{:?}", self.connection.call(0, &request)?))
    }

    fn push(&mut self) -> Result<String> {
        self.push_with(|_| {})
    }
}

struct Run<'a, 'b> {
    context: &'a CaseContext<'b>,
    node: &'a TelemetryNode,
    clients: u128,
}

impl Run<'_, '_> {
    fn connect(&self, client_id: &'static str, instance: Uuid) -> Result<Client> {
        let mut connection = Connection::open(self.node.address(), NODE_PATIENCE)?;
        connection.set_client_id(client_id);
        Ok(Client { connection, instance, subscription: 0 })
    }

    fn client(&mut self, client_id: &'static str) -> Result<Client> {
        self.clients += 1;
        self.connect(client_id, Uuid(FIRST_ID + self.clients))
    }

    fn subscribed(&mut self, client_id: &'static str) -> Result<Client> {
        let mut client = self.client(client_id)?;
        client.ask()?;
        Ok(client)
    }

    /// Runs the tool, and waits until a new client with this id is asked for these metrics.
    fn change(&self, arguments: &str, client_id: &'static str, metrics: &[&str]) -> Result<Vec<String>> {
        let printed = self.node.tool(self.context, arguments)?;
        wait::until("a changed subscription", NODE_PATIENCE, || {
            Ok((self.connect(client_id, Uuid::ZERO)?.ask()?.requested_metrics == metrics).then_some(()))
        })?;
        Ok(printed)
    }

    fn ids(&mut self) -> Result<Value> {
        let mut new = self.connect("c", Uuid::ZERO)?;
        let mut reserved = self.connect("c", Uuid::ONE)?;
        let mut unknown = self.client("c")?;
        let first = self.subscribed("c")?;
        let instance = first.instance;
        let beside_first = self.connect("c", instance)?.get()?;
        drop(first);
        wait::until("the end of an instance with its connection", NODE_PATIENCE, || {
            Ok((self.connect("c", instance)?.ask()?.error_code == ErrorCode::None.code()).then_some(()))
        })?;
        Ok(json!({
            "new ids differ": new.ask()?.client_instance_id != new.ask()?.client_instance_id,
            "reserved": [new.push()?, reserved.get()?, reserved.push()?],
            "push first": [unknown.push()?, unknown.get()?, unknown.push()?],
            "on a second connection": beside_first,
        }))
    }

    fn changes(&mut self) -> Result<Value> {
        let mut client = self.subscribed("changing")?;
        let mut other = self.subscribed("c")?;
        let mut seen = Vec::new();
        for (arguments, metrics) in [
            ("--alter --name changing --metrics a. --interval 200000 --match client_id=changing", &["a."][..]),
            ("--alter --name changing --metrics b. --interval 3600000", &["b."]),
            ("--delete --name changing", &[]),
        ] {
            let printed = self.change(arguments, "changing", metrics)?;
            seen.push(json!([printed, client.push()?, client.get()?, client.push()?, other.push()?, other.push()?]));
        }
        Ok(seen.into())
    }

    fn matching(&mut self) -> Result<Value> {
        let mut chosen = self.client("match-1")?;
        chosen.connection.call(3, &api_versions_request())?;
        let source = chosen.connection.stream().local_addr()?;
        for (name, patterns) in [
            ("instance", format!("client_instance_id={}", chosen.instance)),
            ("id", r"client_id=match-\d".to_owned()),
            ("software", "client_id=match.*,client_software_name=pollux.*,client_software_version=[0-9.]+".to_owned()),
            ("nameless", "client_id=match.*,client_software_name=unknown".to_owned()),
            (
                "source",
                format!("client_id=match.*,client_source_address={},client_source_port={}", source.ip(), source.port()),
            ),
            ("last-pattern", "client_id=match-1,client_id=match-2".to_owned()),
        ] {
            let interval = 200_000 + name.len();
            let arguments =
                format!("--alter --name {name} --metrics {name},common --interval {interval} --match {patterns}");
            self.node.tool(self.context, &arguments)?;
        }
        self.change("--alter --name all --metrics x,* --match client_id=match-3|java|librdkafka", "java", &["*"])?;
        let mut seen = json!({ "chosen": chosen.get()? });
        for client_id in ["match-2", "match-3", "match-44", "no-match-1"] {
            seen[client_id] = self.client(client_id)?.get()?.into();
        }
        Ok(seen)
    }

    /// All sequences of three requests after the first one.
    fn order(&mut self) -> Result<Value> {
        type Step = fn(&mut Client) -> Result<String>;
        const STEPS: [(&str, Step); 5] = [
            ("get", Client::get),
            ("push", Client::push),
            ("terminate", |client| client.push_with(|push| push.terminating = true)),
            ("wrong id", |client| client.push_with(|push| push.subscription_id ^= 1)),
            ("wrong codec", |client| client.push_with(|push| push.compression_type = 5)),
        ];
        let mut seen = json!({});
        for sequence in 0..STEPS.len().pow(3) {
            let steps = [0, 1, 2].map(|place| STEPS[sequence / STEPS.len().pow(place) % STEPS.len()]);
            let mut client = self.subscribed("c")?;
            let responses: Result<Vec<String>> = steps.iter().map(|(_, step)| step(&mut client)).collect();
            seen[steps.map(|(name, _)| name).join(", ")] = responses?.into();
        }
        Ok(seen)
    }

    fn payloads(&mut self) -> Result<Value> {
        let valid = recorded_push("java")?;
        let fitting = PUSH_BYTES_MAX / valid.len();
        let mut seen = json!({});
        for codec in Codec::ALL {
            for (name, bytes) in [
                ("valid", compressed(codec, &valid)),
                ("large", compressed(codec, &valid.repeat(fitting))),
                ("too large", compressed(codec, &valid.repeat(fitting + 1))),
                ("cut", compressed(codec, &valid[..valid.len() - 1])),
                ("garbage", vec![0xff; 20]),
                ("empty", Vec::new()),
            ] {
                let response = self.subscribed("c")?.push_with(|push| {
                    push.compression_type = codec.id().cast_signed();
                    push.metrics = bytes.into();
                })?;
                seen[codec.name()][name] = response.into();
            }
        }
        Ok(seen)
    }

    /// Both nodes decode the pushes of real clients.
    fn values(&mut self) -> Result<Value> {
        let mut seen = json!({});
        for client_id in ["java", "librdkafka"] {
            let bytes = Bytes::from(recorded_push(client_id)?);
            let mut client = self.subscribed(client_id)?;
            client.push_with(|push| push.metrics = bytes)?;
            seen[client_id] = json!(wait::until("the values of a push", NODE_PATIENCE, || {
                Ok(Some(self.node.received(client_id)?).filter(|sums| !sums.is_empty()))
            })?);
        }
        Ok(seen)
    }
}
