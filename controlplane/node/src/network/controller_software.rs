//! Tells from a controller's ApiVersions what it runs. No request or record names that.

use wire::ApiKey;
use wire::messages::api_versions_response::ApiVersion;

/// A later variant restricts this node more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ControllerSoftware {
    #[default]
    Pollux,
    /// Apache Kafka 4.4 or newer.
    Kafka,
    OlderKafka,
}

impl ControllerSoftware {
    /// `None` for the listener of a broker.
    pub fn of(apis: &[ApiVersion]) -> Option<ControllerSoftware> {
        let lists = |api: ApiKey| apis.iter().any(|listed| listed.api_key == api.code());
        // Kafka's controllers list the first API without serving it. The second one came with Kafka 4.4.
        let software = match (lists(ApiKey::DescribeUserScramCredentials), lists(ApiKey::UnregisterController)) {
            (false, _) => ControllerSoftware::Pollux,
            (true, true) => ControllerSoftware::Kafka,
            (true, false) => ControllerSoftware::OlderKafka,
        };
        lists(ApiKey::Vote).then_some(software)
    }
}
