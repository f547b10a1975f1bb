//! Any bytes that a client may send on a connection.

use crate::sessions::{SessionFixture, frames_about_the_topic, golden_frames, with_session};
use ::session::route;
use net::sim::SimFaults;
use wire::ApiKey;

/// The input starts with a size. The rest is sent in pieces of this size, beside a client that behaves well.
pub fn connection(data: &[u8]) {
    let Some((piece, stream)) = data.split_first() else { return };
    let seed = stream.iter().fold(u64::from(*piece), |seed, byte| seed.wrapping_mul(31) ^ u64::from(*byte));
    let mut fixture = SessionFixture::new(seed, SimFaults::none());
    let pieces: Vec<Vec<u8>> = stream.chunks(usize::from(*piece) * 8 + 1).take(200).map(<[u8]>::to_vec).collect();
    fixture.hostile(&pieces);
    fixture.well_behaved();
    if fixture.close().answers > 1 {
        crate::depth::reached();
    }
}

/// One connection for each API, with frames of some versions.
pub fn connection_seeds() -> Vec<Vec<u8>> {
    let one = |api: ApiKey| {
        let golden = golden_frames(api);
        let step = golden.len().div_ceil(8);
        let ours = frames_about_the_topic(api).into_iter().rev().take(6).map(|frame| with_session(api, &frame));
        let some: Vec<Vec<u8>> = golden.into_iter().step_by(step).chain(ours).collect();
        [&[60], &some.concat()[..]].concat()
    };
    route::served().map(one).collect()
}
