//! The quota on partitions that a client creates or deletes (KIP-599). Each quota has a token bucket, which may be
//! overdrawn once. The buckets are not stored, so they are full again when another controller takes over.

use super::requester::Requester;
use crate::error::{ApiError, ApiResult};
use access::{Quota, QuotaKey};
use base::{Monotonic, SortedMap};
use settings::{BrokerSettings, Value};
use std::time::Duration;
use wire::{ApiKey, ErrorCode};

/// With more buckets, the further client ids of each user share one. With twice as many, all further users do. So new
/// names take no more memory, and still have a quota.
const BUCKETS_MAX: usize = 16_384;
/// How often the full buckets are forgotten at most.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct MutationBuckets {
    /// A bucket holds the quota of so many seconds.
    burst_seconds: f64,
    buckets: SortedMap<BucketKey, Bucket>,
    next_sweep: Monotonic,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum BucketKey {
    Quota(QuotaKey),
    User(String),
    Everybody,
}

#[derive(Default)]
struct Bucket {
    /// The tokens that it lacked at the time `at`.
    used: f64,
    at: Monotonic,
    per_second: f64,
}

impl Bucket {
    fn used_at(&self, now: Monotonic) -> f64 {
        (self.used - self.per_second * now.since(self.at).as_secs_f64()).max(0.0)
    }
}

impl MutationBuckets {
    pub fn new(settings: &BrokerSettings) -> MutationBuckets {
        let number = |name| settings.value(name).and_then(Value::as_integer).unwrap_or(1) as f64;
        let burst_seconds = number("controller.quota.window.num") * number("controller.quota.window.size.seconds");
        MutationBuckets { burst_seconds, buckets: SortedMap::new(), next_sweep: Monotonic::ZERO }
    }

    /// The account of one request.
    pub fn account(&mut self, requester: &Requester, api: ApiKey, version: i16, now: Monotonic) -> MutationAccount<'_> {
        let strict_since = match api {
            ApiKey::CreateTopics => 6,
            ApiKey::DeleteTopics => 5,
            ApiKey::CreatePartitions => 3,
            _ => return MutationAccount::default(),
        };
        let burst_seconds = self.burst_seconds;
        let bucket = requester.mutation_quota.map(|quota| self.refilled(quota, requester.principal().as_str(), now));
        MutationAccount { bucket, burst_seconds, is_strict: version >= strict_since, throttle_ms: 0 }
    }

    fn refilled(&mut self, quota: Quota, user: &str, now: Monotonic) -> &mut Bucket {
        if now >= self.next_sweep {
            self.next_sweep = now + SWEEP_INTERVAL;
            self.buckets.retain(|_, bucket| bucket.used_at(now) > 0.0);
        }
        let fits = |key: &BucketKey, limit| self.buckets.len() < limit || self.buckets.contains_key(key);
        let own = Some(BucketKey::Quota(quota.key)).filter(|key| fits(key, BUCKETS_MAX));
        let of_user = || Some(BucketKey::User(user.to_owned())).filter(|key| fits(key, 2 * BUCKETS_MAX));
        let key = own.or_else(of_user).unwrap_or(BucketKey::Everybody);
        let bucket = self.buckets.entry(key).or_default();
        *bucket = Bucket { used: bucket.used_at(now), at: now, per_second: quota.per_second };
        bucket
    }
}

#[derive(Default)]
pub(crate) struct MutationAccount<'a> {
    /// `None` without a quota.
    bucket: Option<&'a mut Bucket>,
    burst_seconds: f64,
    /// The client knows THROTTLING_QUOTA_EXCEEDED. An older one gets its change, and then has to pause.
    is_strict: bool,
    throttle_ms: i32,
}

impl MutationAccount<'_> {
    pub fn charge(&mut self, partitions: usize) -> ApiResult<()> {
        let Some(bucket) = &mut self.bucket else { return Ok(()) };
        let seconds_overdrawn = |bucket: &Bucket| (bucket.used / bucket.per_second - self.burst_seconds).max(0.0);
        let is_refused = self.is_strict && seconds_overdrawn(bucket) > 0.0;
        if !is_refused {
            bucket.used += partitions as f64;
        }
        if is_refused || !self.is_strict {
            self.throttle_ms = (1000.0 * seconds_overdrawn(bucket)).round() as i32;
        }
        if is_refused { Err(ApiError::code_only(ErrorCode::ThrottlingQuotaExceeded)) } else { Ok(()) }
    }

    pub fn throttle_ms(&self) -> i32 {
        self.throttle_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use access::{Authorizer, Caller, QuotaKind, Quotas};

    #[test]
    fn new_client_ids_neither_take_memory_nor_escape_the_quota() {
        let mut quotas = Quotas::default();
        quotas.apply(&[("client-id".to_owned(), None)], &[("controller_mutation_rate".to_owned(), 1.0)]);
        let mut buckets = MutationBuckets::new(&settings::NodeConfig::laptop(&[]).unwrap().broker);
        let mut is_served = |user, client: usize, seconds| {
            let caller = Caller { principal: base::Principal::user(user), address: [10, 0, 0, 1].into() };
            let requester = Requester {
                rights: Authorizer::default().rights(ApiKey::CreateTopics, caller),
                mutation_quota: quotas.find(QuotaKind::ControllerMutation, user, &client.to_string()),
                has_authenticated: true,
                is_forwarded: false,
            };
            let now = Monotonic::ZERO + Duration::from_secs(seconds);
            buckets.account(&requester, ApiKey::CreateTopics, 7, now).charge(20).is_ok()
        };
        assert_eq!((0..2 * BUCKETS_MAX).filter(|client| is_served("ann", *client, 0)).count(), BUCKETS_MAX + 1);
        assert!(is_served("bob", 2 * BUCKETS_MAX, 0), "another user does not pay for them");
        assert!(is_served("ann", 0, 20));
        assert_eq!(buckets.buckets.len(), 1);
    }
}
