//! The integration tests of `nvme/log`. They are one executable, which links faster than several.

mod basic;
mod cleaning;
mod clearing;
mod common;
mod cost;
mod cuts;
mod drive;
mod faults;
mod first_segment;
mod following;
mod journal_decay;
mod limits;
mod model;
mod moves;
mod padding;
mod reads;
mod recording;
mod scale;
mod scrub;
mod seeds;
mod settings;
mod simulation;
mod space;
mod tiering;
mod wear;
mod writes;
