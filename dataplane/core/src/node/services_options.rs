//! What the services of core 0 start with.

use crate::node::core_balance::MovePolicy;
use base::{CoreId, PartitionId};
use link::DataplaneHello;
use settings::BrokerSettings;
use view::View;

pub struct NodeServicesOptions {
    /// The first message of each link. `NodeServices` sets its number of producer ids and the state of its drives, and
    /// raises its offsets.
    pub hello: DataplaneHello,
    /// The settings of the configuration file.
    pub settings: BrokerSettings,
    /// The view that the last run stored.
    pub view: View,
    /// The partitions that each core has recovered.
    pub partitions: Vec<(CoreId, Vec<PartitionId>)>,
    pub moves: MovePolicy,
}
