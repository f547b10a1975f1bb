//! Sends mutated frames of every API to whole sessions, beside a client that behaves well. FRAMES_PER_API sets the
//! number of frames (the full campaign has 10000), and SESSIONS_SEED the seed.

use pollux_fuzz_targets::sessions::{SessionCounts, campaign};
use session::route;

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} is a number")))
}

#[test]
fn mutated_frames_of_every_api_harm_nobody() {
    let count = number("FRAMES_PER_API", 100) as usize;
    let seed = number("SESSIONS_SEED", 1);
    let mut all = SessionCounts::default();
    for api in route::served() {
        let tally = campaign(api, count, seed);
        assert!(tally.frames >= count, "{api}");
        println!("{:28} {tally:?}", api.name());
        all.frames += tally.frames;
        all.answers += tally.answers;
        all.ended += tally.ended;
        all.commands += tally.commands;
        all.forwards += tally.forwards;
        all.acknowledgements += tally.acknowledgements;
    }
    println!("{:28} {all:?}", "all");
    // A run in which the first checks refused every frame, or none, tests nothing.
    assert!(all.answers * 20 > all.frames && all.ended * 50 > all.frames && all.commands * 50 > all.frames, "{all:?}");
    assert!(all.acknowledgements * 20 > count, "few requests continue a share session: {all:?}");
}
