//! What the components of a core's sessions work with.

use crate::cluster::client_view::ClientView;
use crate::outputs::Effects;
use access::Authorizer;
use arena::Arena;
use base::{ListenerId, Monotonic, NodeId, Now, Random};
use sasl::NodeSasl;
use settings::{BrokerSettings, ReplicationSettings, ShareDelivery};
use std::sync::Arc;
use view::View;

/// What the core lends the sessions in each turn of its loop.
pub struct Turn<'a, S> {
    pub now: Now,
    pub random: &'a mut Random,
    pub net: &'a mut S,
    /// The receive memory of the core.
    pub arena: &'a Arena,
}

/// What a component gets with each call: the turn, what is known of the node, and where to put what it wants done.
pub(crate) struct Context<'a, S> {
    pub now: Monotonic,
    pub random: &'a mut Random,
    pub net: &'a mut S,
    pub arena: &'a Arena,
    pub node: &'a NodeContext,
    pub effects: &'a mut Effects,
}

impl<'a, S> Context<'a, S> {
    pub fn new(turn: &'a mut Turn<'_, S>, node: &'a NodeContext, effects: &'a mut Effects) -> Context<'a, S> {
        let Turn { now, random, net, arena } = turn;
        Context { now: now.monotonic, random, net, arena, node, effects }
    }
}

/// What never changes while the node runs.
#[derive(Clone, Debug)]
pub struct NodeFacts {
    pub node: NodeId,
    pub cluster_id: String,
    /// Listener names by `ListenerId`.
    pub listeners: Vec<String>,
    /// The names of the drives in DescribeLogDirs, by `DriveIndex`.
    pub drives: Vec<String>,
    pub sasl: NodeSasl,
}

/// What is known of this node and its cluster. A clone is cheap, and a helper thread can use it.
#[derive(Clone, Debug)]
pub(crate) struct NodeContext {
    /// The number of data cores.
    pub cores: u16,
    pub facts: Arc<NodeFacts>,
    pub settings: BrokerSettings,
    /// None of its settings is dynamic.
    pub share_delivery: Arc<ShareDelivery>,
    /// `replica.selector.class` is set. It is not dynamic.
    pub selects_by_rack: bool,
    pub view: Arc<View>,
    /// It has the ACLs of the view.
    pub authorizer: Authorizer,
    /// Some user or client id has a quota.
    pub has_quotas: bool,
    /// Requests have to pass `guard::screen`: there are quotas, or the ACLs are not known yet.
    pub screens_requests: bool,
    /// Rises when an ACL or a quota changes.
    pub rules_version: u64,
}

impl NodeContext {
    pub fn new(cores: u16, facts: Arc<NodeFacts>, settings: BrokerSettings) -> NodeContext {
        for (index, name) in facts.listeners.iter().enumerate() {
            let has_logins = facts.sasl.of_listener(ListenerId(index as _)).is_some();
            assert_eq!(has_logins, settings.security_protocol(name).has_sasl(), "logins on the listener {name}");
        }
        let authorizer = Authorizer::of(&settings);
        let screens_requests = authorizer.is_enabled();
        NodeContext {
            cores,
            facts,
            share_delivery: Arc::new(ShareDelivery::from_broker(&settings)),
            selects_by_rack: ReplicationSettings::of(&settings).selects_by_rack,
            settings,
            view: Arc::default(),
            authorizer,
            has_quotas: false,
            screens_requests,
            rules_version: 0,
        }
    }

    /// Returns the view before.
    pub fn replace_view(&mut self, view: Arc<View>) -> Arc<View> {
        let new_acls = view.acls().filter(|acls| self.view.acls().is_none_or(|before| !before.is_same(acls)));
        if let Some(acls) = new_acls {
            self.authorizer = self.authorizer.with_acls(acls);
        }
        if new_acls.is_some() || !view.quotas().is_same(self.view.quotas()) {
            self.rules_version += 1;
        }
        self.has_quotas = view.quotas().limits_clients();
        self.screens_requests = self.has_quotas || self.authorizer.is_enabled() && !view.knows_security();
        std::mem::replace(&mut self.view, view)
    }

    /// The cluster as a client on this listener sees it.
    pub fn client_view(&self, listener: ListenerId) -> ClientView<'_> {
        ClientView {
            view: &self.view,
            node: self.facts.node,
            cluster_id: &self.facts.cluster_id,
            listener_name: &self.facts.listeners[usize::from(listener.0)],
        }
    }
}
