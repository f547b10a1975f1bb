//! The client or the other node from which a request comes.

use access::Caller;
use base::Principal;
use link::ForwardedRequest;
use settings::SecurityProtocol;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sender {
    pub caller: Caller,
    pub client_id: Option<String>,
}

impl Sender {
    /// From the texts of the link. The data plane writes hosts as Kafka does, with a slash.
    pub fn parse(principal: &str, has_token: bool, host: &str, client_id: Option<String>) -> Result<Sender, String> {
        let principal = Principal::parse(principal).ok_or("the principal has no type")?;
        let address = host.trim_start_matches('/').parse().map_err(|_| "the client's host is no IP address")?;
        // Bytes that are no UTF-8 were replaced by longer ones. The id still has to fit into an envelope.
        let client_id = client_id.map(|id| id[..id.floor_char_boundary(i16::MAX as usize)].to_owned());
        Ok(Sender { caller: Caller { principal: principal.with_token_authenticated(has_token), address }, client_id })
    }

    pub fn of(request: &ForwardedRequest) -> Result<Sender, String> {
        Sender::parse(&request.principal, request.token_authenticated, &request.client_host, request.client_id.clone())
    }

    /// Whether the sender has proved who it is, on a listener with this protocol.
    pub fn has_authenticated(&self, protocol: SecurityProtocol) -> bool {
        protocol.has_sasl() || protocol.has_tls() && self.caller.principal != Principal::anonymous()
    }
}
