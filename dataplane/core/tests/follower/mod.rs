//! A data plane as a follower. The tests play its leader over loopback.

mod logins;
mod logs;
mod repair;
mod rounds;
mod script;
mod tiered;
