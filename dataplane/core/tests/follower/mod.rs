//! A data plane as a follower. The tests play its leader over loopback.

mod logs;
mod rounds;
mod script;
