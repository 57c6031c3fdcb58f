//! Sizes in messages.

use milepost_model::words::counted;

/// A number of bytes: `1.5 GB`.
#[must_use]
pub fn size(bytes: i64) -> String {
    let units = [("TB", 1e12), ("GB", 1e9), ("MB", 1e6), ("kB", 1e3)];
    match units.into_iter().find(|(_, unit)| bytes as f64 >= *unit) {
        Some((name, unit)) => format!("{:.1} {name}", bytes as f64 / unit),
        None => counted(bytes, "byte"),
    }
}
