//! The tests of `tests/sim`, in one executable, because linking each takes longer than running it.

mod acknowledgements;
mod campaigns;
mod cluster;
mod groups;
mod recording;
mod seeds;
mod share;
mod tier;
mod transactions;
mod upkeep;
