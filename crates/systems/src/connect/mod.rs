//! To be replaced.

use milepost_positions::Problem;

use crate::System;

pub(crate) const SYSTEM: System = System {
    name: "connect",
    schemes: &["connect+http"],
    path: &[],
    has_user: false,
    options: &[],
    settings: &[],
    rules: &[],
    open: |_, _| Err(Problem::other("not built yet")),
};
