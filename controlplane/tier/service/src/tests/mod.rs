//! Tests of the whole service, over a bucket in memory.

mod caching;
mod copying;
mod damage;
mod memory_bucket;
mod orders;
mod reading;
mod rig;
mod segments;
