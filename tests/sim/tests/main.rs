//! The tests of `tests/sim`, in one executable, because linking each takes longer than running it.

mod acknowledgements;
mod ill_node;
mod listed;
mod ports;
mod presets;
mod produce_stages;
mod recording;
mod scale;
mod seeds;
mod short_way;
