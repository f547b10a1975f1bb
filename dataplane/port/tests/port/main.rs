//! The ports: `sim` by itself, and the others against the kernel's TCP in a network namespace.

mod bond;
mod cards;
mod conversation;
mod devices;
mod frames;
mod namespace;
mod sim;
