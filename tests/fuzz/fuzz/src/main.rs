//! The libFuzzer executable for all targets. libFuzzer owns the command line, so variables say what to do.
//!
//! `FUZZ_TARGET` names the target. Without it, the program lists each target with its seconds in a campaign.
//! `FUZZ_SEEDS` names a folder, to which the program first writes the valid inputs of the target.
#![no_main]

use pollux_fuzz_targets::{TARGETS, Target, find_target};
use std::path::Path;
use std::process::exit;
use std::sync::LazyLock;

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let Ok(name) = std::env::var("FUZZ_TARGET") else {
        TARGETS.iter().for_each(|target| println!("{} {}", target.name, target.exposure.campaign_seconds()));
        exit(0);
    };
    find_target(&name).unwrap_or_else(|| {
        eprintln!("there is no target {name:?}; run without FUZZ_TARGET to list them");
        exit(2);
    })
});

fn write_seeds(target: &Target) {
    let Some(folder) = std::env::var_os("FUZZ_SEEDS") else { return };
    for (number, seed) in (target.seeds)().iter().enumerate() {
        let path = Path::new(&folder).join(format!("seed-{number:04}"));
        if let Err(error) = std::fs::write(&path, seed) {
            eprintln!("cannot write {}: {error}; set FUZZ_SEEDS to a writable folder", path.display());
            exit(2);
        }
    }
}

libfuzzer_sys::fuzz_target!(init: write_seeds(&TARGET), |data: &[u8]| (TARGET.run)(data));
