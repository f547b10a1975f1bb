//! One client instance: its subscription, its values, and which request it may send next. The checks have the order of
//! Kafka's `ClientMetricsManager`.

use crate::subscriptions::ClientSubscription;
use crate::values::ClientValues;
use base::{Monotonic, Uuid};
use batch::Codec;
use std::sync::Arc;
use wire::ErrorCode;
use wire::messages::PushTelemetryRequest;

#[derive(Clone, Copy)]
enum LastRequest {
    None,
    Get(Monotonic),
    Push(Monotonic),
}

pub(crate) struct Instance {
    id: Uuid,
    subscription: ClientSubscription,
    /// The last request that did not come too early.
    last: LastRequest,
    /// The last push had an error after which a client asks for its subscription at once.
    needs_subscription: bool,
    is_terminating: bool,
    values: Arc<ClientValues>,
}

impl Instance {
    pub fn new(id: Uuid, subscription: ClientSubscription) -> Instance {
        Instance {
            id,
            subscription,
            last: LastRequest::None,
            needs_subscription: false,
            is_terminating: false,
            values: Arc::default(),
        }
    }

    /// After any change of the cluster's subscriptions. The values stay if the client is asked for the same metrics.
    pub fn resubscribed(self, subscription: ClientSubscription) -> Instance {
        let keeps_values = subscription.requested_metrics() == self.subscription.requested_metrics();
        let values = if keeps_values { self.values } else { Arc::default() };
        Instance { values, ..Instance::new(self.id, subscription) }
    }

    pub fn admit_get(&mut self, now: Monotonic) -> Result<(), ErrorCode> {
        if self.has_waited(now) {
            self.last = LastRequest::Get(now);
        } else if !self.needs_subscription {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        self.needs_subscription = false;
        Ok(())
    }

    /// Returns the codec of the metrics.
    pub fn admit_push(&mut self, request: &PushTelemetryRequest, now: Monotonic) -> Result<Codec, ErrorCode> {
        let result = self.check_push(request, now);
        self.is_terminating = request.terminating;
        self.needs_subscription =
            matches!(result, Err(ErrorCode::UnknownSubscriptionId | ErrorCode::UnsupportedCompressionType));
        result
    }

    fn check_push(&mut self, request: &PushTelemetryRequest, now: Monotonic) -> Result<Codec, ErrorCode> {
        if self.is_terminating {
            return Err(ErrorCode::InvalidRequest);
        }
        // Clients send their first push at a random time.
        if matches!(self.last, LastRequest::Get(_)) || self.has_waited(now) {
            self.last = LastRequest::Push(now);
        } else if !request.terminating {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        if request.subscription_id != self.subscription.id(self.id) {
            return Err(ErrorCode::UnknownSubscriptionId);
        }
        Codec::from_id(request.compression_type.cast_unsigned()).map_err(|_| ErrorCode::UnsupportedCompressionType)
    }

    /// Rounds up to whole milliseconds, because the timers of clients are no finer.
    fn has_waited(&self, now: Monotonic) -> bool {
        match self.last {
            LastRequest::None => true,
            LastRequest::Get(at) | LastRequest::Push(at) => {
                now.since(at).as_nanos().div_ceil(1_000_000) >= self.subscription.interval().as_millis()
            }
        }
    }

    pub fn id(&self) -> Uuid {
        self.id
    }

    pub fn subscription(&self) -> &ClientSubscription {
        &self.subscription
    }

    pub fn values(&self) -> &Arc<ClientValues> {
        &self.values
    }

    pub fn set_values(&mut self, values: ClientValues) {
        self.values = Arc::new(values);
    }
}
