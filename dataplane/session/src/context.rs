//! What the components of a core's sessions work with.

use crate::cluster::client_view::ClientView;
use crate::outputs::Effects;
use arena::Arena;
use base::{ListenerId, Monotonic, NodeId, Now, Random};
use settings::BrokerSettings;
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
    /// The name of the namespace in DescribeLogDirs.
    pub log_dir: String,
}

/// What is known of this node and its cluster. A clone is cheap, and a helper thread can use it.
#[derive(Clone, Debug)]
pub(crate) struct NodeContext {
    /// The number of data cores.
    pub cores: u16,
    pub facts: Arc<NodeFacts>,
    pub settings: BrokerSettings,
    pub view: Arc<View>,
}

impl NodeContext {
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
