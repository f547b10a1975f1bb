//! Plans for random clusters, and their execution in a model of a controller.

mod moving;
mod planning;
mod risks;
