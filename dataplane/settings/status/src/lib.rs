//! Tells users what Pollux does with each setting of Kafka: in the documentation that DescribeConfigs returns, and in the
//! tables of the manual. The facts are in `status.txt`.
//!
//! No row changes what a node does. So only the controller and the executable depend on this crate, and a new row
//! rebuilds few crates. Refusals do change it, so `settings` has them.
//!
//! Tests are beside the code. `tests/honoured.rs` looks for the tests that the rows name.
#![forbid(unsafe_code)]

mod markdown;
mod status;

pub use markdown::{pollux_settings_markdown, settings_markdown};
pub use status::SettingStatus;
