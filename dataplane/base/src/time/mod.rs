//! Clocks, timers, and what a loop does with its time.

pub mod clock;
pub mod repeated_events;
pub mod sleeper;
pub mod timer_wheel;
pub mod work;
