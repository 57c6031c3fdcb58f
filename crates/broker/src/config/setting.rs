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

/// Two parts of a table as one, which has `ROWS` rows.
pub(super) const fn joined<const ROWS: usize>(first: &[Setting], second: &[Setting]) -> [Setting; ROWS] {
    let mut all = [first[0]; ROWS];
    let (begin, end) = all.split_at_mut(first.len());
    begin.copy_from_slice(first);
    end.copy_from_slice(second);
    all
}
