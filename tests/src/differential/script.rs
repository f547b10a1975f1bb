//! A script sends its requests through this type, which notes every response.

use crate::Result;
use crate::raw::RawConnection;
use crate::transactional::RawProducer;
use bytes::{Bytes, BytesMut};
use serde_json::{Map, Value};
use wire::{ApiKey, RequestKind};

/// The script of one API in one version against one broker.
pub struct Script<'a> {
    pub version: i16,
    pub raw: &'a mut RawConnection,
    prefix: String,
    served: &'a [ApiKey],
    noted: Map<String, Value>,
    sample: Option<(ApiKey, Bytes)>,
}

impl<'a> Script<'a> {
    pub fn new(version: i16, raw: &'a mut RawConnection, prefix: &str, served: &'a [ApiKey]) -> Script<'a> {
        Script { version, raw, prefix: prefix.to_owned(), served, noted: Map::new(), sample: None }
    }

    /// Returns a name for a topic or group that no other script, broker or version uses.
    pub fn name(&self, plain: &str) -> String {
        format!("{}{plain}-v{}", self.prefix, self.version)
    }

    /// Returns whether `name` has returned this name.
    pub fn has_named(&self, name: &str) -> bool {
        name.starts_with(&self.prefix)
    }

    /// Sends a request and notes the response.
    pub fn send(&mut self, label: &str, request: impl Into<RequestKind>) -> Result<Value> {
        let request = request.into();
        let mut body = BytesMut::new();
        let version = self.version;
        request.encode(&mut body, version).map_err(|error| format!("{label}, v{version}: {error}"))?;
        self.sample.get_or_insert((request.api(), body.clone().freeze()));
        let answer = past_the_markers(request.api(), || self.raw.exchange(request.api(), version, &body))?;
        self.note(label, answer.clone());
        Ok(answer)
    }

    /// Sends a body that the request types cannot express.
    pub fn send_body(&mut self, label: &str, api: ApiKey, body: &[u8]) -> Result<()> {
        self.offer_sample(api, body);
        let answer = self.raw.exchange(api, self.version, body)?;
        self.note(label, answer);
        Ok(())
    }

    /// Makes the malformed bodies from this body, if it is the first.
    pub(super) fn offer_sample(&mut self, api: ApiKey, body: &[u8]) {
        self.sample.get_or_insert_with(|| (api, Bytes::copy_from_slice(body)));
    }

    /// Makes the malformed bodies from this request instead of the first. It is for APIs whose first request would
    /// still be valid, and have an effect, after one byte has changed.
    pub fn malform(&mut self, request: impl Into<RequestKind>) -> Result<()> {
        let (request, mut body) = (request.into(), BytesMut::new());
        request.encode(&mut body, self.version).map_err(|error| error.to_string())?;
        self.sample = Some((request.api(), body.freeze()));
        Ok(())
    }

    /// Opens a new connection, since the last response may have closed the old one.
    pub fn reconnect(&mut self) {
        self.raw.reconnect();
    }

    /// Returns whether Pollux has the API with this number.
    pub fn serves(&self, code: i64) -> bool {
        self.served.iter().any(|api| i64::from(api.code()) == code)
    }

    /// Sends a request that only prepares the next ones. Its response is not compared.
    pub fn prepare(&mut self, version: i16, request: impl Into<RequestKind>) -> Result<Value> {
        self.raw.ask(version, &request.into())
    }

    /// Sends a request of any API and version that shows the effect of earlier ones, and notes the response.
    pub fn observe(&mut self, label: &str, version: i16, request: impl Into<RequestKind>) -> Result<()> {
        let request = request.into();
        let answer = past_the_markers(request.api(), || self.raw.ask(version, &request))?;
        self.note(label, answer);
        Ok(())
    }

    /// Waits for the markers of a transactional id, and notes its state.
    pub(crate) fn observe_state(&mut self, label: &str, producer: &RawProducer) -> Result<()> {
        producer.settle(self.raw)?;
        self.observe(label, 0, producer.describe())
    }

    pub fn note(&mut self, label: &str, answer: Value) {
        let known = self.noted.insert(label.to_owned(), answer);
        assert!(known.is_none(), "two steps of a script are called {label}");
    }

    /// The request from which malformed bodies are made.
    pub fn sample(&self) -> Option<(ApiKey, Bytes)> {
        self.sample.clone()
    }

    /// Applies `edit` to each response.
    pub fn edit_answers(&mut self, edit: impl Fn(&Script<'_>, &mut Value)) {
        let mut noted = std::mem::take(&mut self.noted);
        noted.values_mut().for_each(|answer| edit(self, answer));
        self.noted = noted;
    }

    /// All responses by their labels.
    pub fn into_answers(self) -> Map<String, Value> {
        self.noted
    }
}

/// Sends a request. If it is an EndTxn that gets CONCURRENT_TRANSACTIONS, sends it once more. Pollux gives that answer
/// once to a commit that comes right after the end of the last transaction (controlplane/TRANSACTIONS.md).
fn past_the_markers(api: ApiKey, mut ask: impl FnMut() -> Result<Value>) -> Result<Value> {
    let answer = ask()?;
    let is_concurrent = answer["answer"]["ErrorCode"] == wire::ErrorCode::ConcurrentTransactions.code();
    if api == ApiKey::EndTxn && is_concurrent { ask() } else { Ok(answer) }
}
