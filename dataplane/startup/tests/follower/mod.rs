//! A data plane as a follower. The tests play its leader over loopback.

mod consumers;
mod logins;
mod logs;
mod pace;
mod repair;
mod rounds;
mod script;
mod tiered;
