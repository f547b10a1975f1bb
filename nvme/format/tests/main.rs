//! The integration tests of `nvme/format`. They are one executable, because linking takes long.

mod checkpoint;
mod garbage;
mod older;
mod samples;
