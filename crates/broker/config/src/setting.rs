//! What the tables of settings consist of.

use super::kind::Kind;

/// A setting of the broker or of a listener.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// Its name, as Kafka spells it.
    pub name: &'static str,
    /// What values are valid.
    pub kind: Kind,
    /// The value if none is set.
    pub default: &'static str,
    /// What it does, for `--help` and DescribeConfigs.
    pub documentation: &'static str,
}

/// A row of a table.
pub(super) const fn setting(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    documentation: &'static str,
) -> Setting {
    Setting { name, kind, default, documentation }
}

/// The parts of a table as one, which has `ROWS` rows.
pub(super) const fn joined<const ROWS: usize>(mut parts: &[&[Setting]]) -> [Setting; ROWS] {
    let mut all = [parts[0][0]; ROWS];
    let mut rest = all.as_mut_slice();
    while let [part, later @ ..] = parts {
        let (rows, after) = rest.split_at_mut(part.len());
        rows.copy_from_slice(part);
        rest = after;
        parts = later;
    }
    assert!(rest.is_empty(), "the parts have fewer rows");
    all
}
