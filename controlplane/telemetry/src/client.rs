//! The sender of a request.

use base::{ConnectionId, Uuid};
use settings::ClientSelector;

#[derive(Clone, Copy, Debug)]
pub struct TelemetryClient<'a> {
    pub connection: ConnectionId,
    pub principal: &'a str,
    pub client_id: &'a str,
    /// Both are empty unless the client has named its software in ApiVersions.
    pub software_name: &'a str,
    pub software_version: &'a str,
    /// As Java spells it.
    pub address: &'a str,
    pub port: Option<u16>,
}

impl TelemetryClient<'_> {
    /// The text that the pattern of a subscription has to match.
    pub(crate) fn attribute(&self, instance: Uuid, selector: ClientSelector) -> Option<String> {
        let or_unknown = |text: &str| if text.is_empty() { "unknown" } else { text }.to_owned();
        Some(match selector {
            ClientSelector::InstanceId => instance.to_string(),
            ClientSelector::ClientId => self.client_id.to_owned(),
            ClientSelector::SoftwareName => or_unknown(self.software_name),
            ClientSelector::SoftwareVersion => or_unknown(self.software_version),
            ClientSelector::SourceAddress => self.address.to_owned(),
            ClientSelector::SourcePort => self.port?.to_string(),
        })
    }
}
