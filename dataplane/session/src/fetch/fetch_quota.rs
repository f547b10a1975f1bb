//! The quotas of a Fetch. It is throttled when its records are known. It then answers empty, and its bytes do not count.

use crate::context::Context;
use crate::fetch::fetch_response::FetchResponse;
use crate::guard::requester::ClientQuotas;

/// This turn works for a fetch, and moves so many bytes.
pub fn note_work<S>(context: &mut Context<'_, S>, quotas: ClientQuotas, bytes: usize) {
    if context.node.has_quotas {
        context.effects.meters.note_work(quotas.request, bytes);
    }
}

/// Returns the throttle time. If that is 0, the records are charged at once, so that no other fetch takes their room.
pub fn take<S>(context: &mut Context<'_, S>, quotas: ClientQuotas, record_bytes: u32) -> u32 {
    let meters = &mut context.effects.meters;
    let for_bytes = meters.throttle_ms(context.now, quotas.fetch, record_bytes.into());
    let throttle_ms = for_bytes.max(meters.request_throttle_ms(context.now, quotas.request));
    if throttle_ms == 0 {
        context.effects.charge(context.now, quotas.fetch, record_bytes.into());
    }
    throttle_ms
}

/// Charges the bytes around the records.
pub fn on_response<S>(context: &mut Context<'_, S>, response: &FetchResponse) {
    note_work(context, response.quotas, response.record_bytes as usize);
    context.effects.charge(context.now, response.quotas.fetch, response.other_bytes as f64);
}
