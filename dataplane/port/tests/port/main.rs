//! The ports: `sim` by itself, and the others against the kernel's TCP in a network namespace.

mod devices;
mod frames;
mod sim;
