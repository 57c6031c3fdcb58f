//! All tests of the crate, as one program.

mod model;
mod tracker;
