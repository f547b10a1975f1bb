//! Plans for random clusters, and their execution in a model of a controller.

mod drives;
mod moving;
mod planning;
mod risks;
