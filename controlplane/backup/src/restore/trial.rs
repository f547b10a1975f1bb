//! Finds out which settings of one owner a cluster accepts.

use client::{ClientError, ClientResult};

/// Names with their values.
pub(super) type Settings = Vec<(String, String)>;

#[derive(Default)]
pub(super) struct Verdict {
    pub accepted: Settings,
    pub refused: Vec<((String, String), ClientError)>,
}

/// `refusal_of` lets the cluster check settings together.
pub(super) fn accepted_settings(
    wanted: Settings,
    mut refusal_of: impl FnMut(&[(String, String)]) -> ClientResult<Option<ClientError>>,
) -> ClientResult<Verdict> {
    if refusal_of(&wanted)?.is_none() {
        return Ok(Verdict { accepted: wanted, refused: Vec::new() });
    }
    let mut verdict = Verdict::default();
    // A setting may be valid only together with a later one, so those that fail get a second turn.
    let mut open = wanted;
    for is_last_turn in [false, true] {
        for setting in std::mem::take(&mut open) {
            match refusal_of(&[&verdict.accepted[..], std::slice::from_ref(&setting)].concat())? {
                None => verdict.accepted.push(setting),
                Some(_) if !is_last_turn => open.push(setting),
                Some(error) => verdict.refused.push((setting, error)),
            }
        }
    }
    Ok(verdict)
}
