//! Groups under faults. Members of the consumer, the classic and the streams protocol come and go on the machines of
//! `multi_node`, which run both real planes. tests/sim/GROUPS.md lists what happens and what is checked.

mod campaign;
mod checks;
mod embedded;
mod members;
mod operator;
mod scenario;
mod simulation;
mod terms;
mod topics;
mod topology;

pub use campaign::group_campaign;
pub use operator::{GROUP_RESOURCE, Operator, TOPIC_RESOURCE, configure, create_topic, delete_topic, move_leaders};
pub use scenario::some_nodes;
pub use simulation::run_group_seed;
pub use terms::true_time;
