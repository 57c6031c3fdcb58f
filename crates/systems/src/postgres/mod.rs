//! To be replaced.

use milepost_positions::Problem;

use crate::System;

pub(crate) const SYSTEM: System = System {
    name: "postgres",
    schemes: &["postgres"],
    path: &[],
    has_user: false,
    options: &[],
    settings: &[],
    rules: &[],
    open: |_, _| Err(Problem::other("not built yet")),
};
