//! The audit log. Each entry is a `tracing` event with the target `audit`, whose message is one JSON object.
//!
//! A client can cause denials and failed logins at will, so their rate is limited. The limit reads a clock and has its
//! state in the thread, like the rest of logging. No decision depends on it.

use crate::acl::terms::{AclOperation, AclResource};
use crate::caller::Caller;
use base::Principal;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::hash::{BuildHasher, Hash, RandomState};
use std::net::IpAddr;
use std::time::{Duration, Instant};
use wire::ApiKey;

pub const AUDIT_TARGET: &str = "audit";

/// Callers are spread over so many allowances, so that the flood of one hides few others.
const ALLOWANCES: usize = 32;
/// Refusals that one thread records of one allowance in a second. It counts the others.
const REFUSALS_A_SECOND: u32 = 64;
/// A text that a client has chosen is cut to this length.
const TEXT_BYTES_MAX: usize = 512;

thread_local! {
    static LIMIT: RefCell<RefusalLimit> = RefCell::default();
}

pub fn denial(caller: &Caller, api: ApiKey, operation: AclOperation, resource: AclResource<'_>) {
    record_refusal(&caller.principal, || {
        let mut entry = request_entry("denial", caller, api);
        entry["operation"] = format!("{operation:?}").into();
        entry["resource_type"] = format!("{:?}", resource.resource_type()).into();
        entry["resource"] = cut(resource.name()).into();
        entry
    });
}

/// `mechanism` is that of SASL, or `SSL` for a certificate. After a `failure`, `principal` is the one that the client
/// has claimed to be, if it came so far.
pub fn login(address: IpAddr, listener: &str, mechanism: &str, principal: Option<&Principal>, failure: Option<&str>) {
    let entry = || {
        json!({
            "event": if failure.is_some() { "failed_login" } else { "login" },
            "principal": principal.map(|principal| cut(principal.as_str())),
            "address": address.to_canonical().to_string(),
            "listener": listener,
            "mechanism": cut(mechanism),
            "reason": failure.map(cut),
        })
    };
    match failure {
        Some(_) => record_refusal(address, entry),
        None => record(entry),
    }
}

/// `change` says what a request has changed. It must contain no secret.
pub fn admin_change(caller: &Caller, api: ApiKey, change: &str) {
    record(|| {
        let mut entry = request_entry("admin_change", caller, api);
        entry["change"] = change.into();
        entry
    });
}

fn request_entry(event: &str, caller: &Caller, api: ApiKey) -> Value {
    json!({
        "event": event,
        "principal": cut(caller.principal.as_str()),
        "address": caller.address.to_canonical().to_string(),
        "api": api.name(),
    })
}

fn record(entry: impl FnOnce() -> Value) {
    tracing::info!(target: AUDIT_TARGET, "{}", entry());
}

fn record_refusal(who: impl Hash, entry: impl FnOnce() -> Value) {
    let Some(left_out) = LIMIT.with_borrow_mut(|limit| limit.allowance(who).take(Instant::now())) else { return };
    record(|| {
        let mut entry = entry();
        if left_out > 0 {
            entry["left_out_before"] = left_out.into();
        }
        entry
    });
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

#[derive(Default)]
struct RefusalLimit {
    hasher: RandomState,
    allowances: [Allowance; ALLOWANCES],
}

impl RefusalLimit {
    fn allowance(&mut self, who: impl Hash) -> &mut Allowance {
        &mut self.allowances[self.hasher.hash_one(who) as usize % ALLOWANCES]
    }
}

#[derive(Default)]
struct Allowance {
    renews_at: Option<Instant>,
    recorded: u32,
    left_out: u64,
}

impl Allowance {
    /// If an entry may be recorded, returns how many were left out before it.
    fn take(&mut self, now: Instant) -> Option<u64> {
        if self.renews_at.is_none_or(|at| at <= now) {
            self.renews_at = Some(now + Duration::from_secs(1));
            self.recorded = 0;
        }
        if self.recorded == REFUSALS_A_SECOND {
            self.left_out += 1;
            return None;
        }
        self.recorded += 1;
        Some(std::mem::take(&mut self.left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entry_after_a_flood_says_how_many_were_left_out() {
        let mut allowance = Allowance::default();
        let start = Instant::now();
        let recorded = (0..1000).filter_map(|_| allowance.take(start)).count() as u64;
        assert_eq!(recorded, u64::from(REFUSALS_A_SECOND));
        assert_eq!(allowance.take(start + Duration::from_secs(1)), Some(1000 - recorded));
        assert_eq!(allowance.take(start + Duration::from_secs(1)), Some(0));
    }
}
