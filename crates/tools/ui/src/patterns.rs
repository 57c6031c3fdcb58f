//! Lists of patterns for names, in roles, silences and the routes of notifications.
//!
//! A pattern must match a whole name. `*` stands for any text, and every other character for itself. A
//! leading `!` makes a pattern an *exclusion*, which wins over all other patterns of its list. A list with
//! only exclusions takes all other names, unless it is a list of people.

use std::collections::BTreeSet;
use std::fmt;

use milepost_ops::pattern::matches;
use serde::{Deserialize, Deserializer};

use crate::model::WatchedCluster;

const ANY: &str = "*";

/// A list of patterns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Vec<String>")]
pub(crate) struct Patterns {
    included: Vec<String>,
    excluded: Vec<String>,
}

/// The names about which a list is asked.
#[derive(Clone, Copy)]
pub(crate) enum Names<'a> {
    All,
    One(&'a str),
    /// Those that match `pattern`, and none of the patterns in `except`.
    Matching {
        pattern: &'a str,
        except: &'a [String],
    },
}

impl<'a> From<Option<&'a str>> for Names<'a> {
    fn from(name: Option<&'a str>) -> Self {
        name.map_or(Self::All, Self::One)
    }
}

impl From<Vec<String>> for Patterns {
    fn from(patterns: Vec<String>) -> Self {
        Self::as_written(patterns).completed()
    }
}

impl Patterns {
    fn as_written(patterns: Vec<String>) -> Self {
        let mut list = Self::default();
        for pattern in patterns {
            match pattern.strip_prefix('!') {
                Some(exclusion) => list.excluded.push(exclusion.to_owned()),
                None => list.included.push(pattern),
            }
        }
        list
    }

    /// Reads a list of people, in which exclusions alone take nobody. A role has two such lists, so a `*`
    /// implied in one would give the role to people whom neither names.
    pub(crate) fn deserialize_people<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer).map(Self::as_written)
    }

    pub(crate) fn all() -> Self {
        Self::single(ANY)
    }

    /// Makes a list of one pattern, in which commas and a leading `!` stand for themselves.
    pub(crate) fn single(pattern: &str) -> Self {
        Self { included: vec![pattern.to_owned()], excluded: Vec::new() }
    }

    /// Parses a list as people type it, such as `pay-*, !pay-test`. A backslash keeps a comma, a `!` or
    /// another backslash as it is.
    pub(crate) fn parse(text: &str) -> Self {
        let mut list = Self::default();
        let mut pattern = String::new();
        let mut is_exclusion = false;
        let mut letters = text.chars().peekable();
        while let Some(letter) = letters.next() {
            match letter {
                '\\' => {
                    pattern.push(letters.next_if(|next| matches!(next, ',' | '!' | '\\')).unwrap_or('\\'));
                }
                ',' => list.add(&std::mem::take(&mut pattern), std::mem::take(&mut is_exclusion)),
                '!' if !is_exclusion && pattern.trim().is_empty() => is_exclusion = true,
                other => pattern.push(other),
            }
        }
        list.add(&pattern, is_exclusion);
        list.completed()
    }

    fn add(&mut self, pattern: &str, is_exclusion: bool) {
        let pattern = pattern.trim();
        if pattern.is_empty() {
            return;
        }
        let part = if is_exclusion { &mut self.excluded } else { &mut self.included };
        part.push(pattern.to_owned());
    }

    /// Lets a list with only exclusions take all other names.
    fn completed(mut self) -> Self {
        if self.included.is_empty() && !self.excluded.is_empty() {
            self.included.push(ANY.to_owned());
        }
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.included.is_empty()
    }

    pub(crate) fn is_all(&self) -> bool {
        self.covers(Names::All)
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        self.covers(Names::One(name))
    }

    /// Whether the list takes each of these names.
    pub(crate) fn covers(&self, names: Names<'_>) -> bool {
        self.includes(names) && !self.excludes_any(names)
    }

    /// Like [`Patterns::covers`], but the exclusions do not count.
    pub(crate) fn includes(&self, names: Names<'_>) -> bool {
        match names {
            Names::All => self.inclusions().any(|own| own == ANY),
            // A pattern can stand in for its names, because only a `*` matches a `*`. So `pay*` includes
            // `payments.*`, and `payments.eu` does not.
            Names::One(text) | Names::Matching { pattern: text, .. } => {
                self.inclusions().any(|own| matches(own, text))
            }
        }
    }

    /// Whether an exclusion may match any of these names.
    pub(crate) fn excludes_any(&self, names: Names<'_>) -> bool {
        self.excluded.iter().any(|exclusion| match names {
            Names::All => true,
            Names::One(name) => matches(exclusion, name),
            Names::Matching { pattern, except } => {
                overlap(exclusion, pattern) && !except.iter().any(|excepted| matches(excepted, exclusion))
            }
        })
    }

    /// Returns the names that the list takes, in one part for each of its patterns.
    pub(crate) fn parts(&self) -> Vec<Names<'_>> {
        if self.is_all() {
            return vec![Names::All];
        }
        self.inclusions().map(|pattern| Names::Matching { pattern, except: &self.excluded }).collect()
    }

    /// Returns the patterns that are no exclusions.
    pub(crate) fn inclusions(&self) -> impl Iterator<Item = &str> {
        self.included.iter().map(String::as_str)
    }

    /// Returns the list without the patterns that match none of these names.
    pub(crate) fn narrowed_to(&self, names: &BTreeSet<&str>) -> Self {
        let used = |patterns: &[String]| {
            patterns.iter().filter(|pattern| matches_any(pattern, names)).cloned().collect()
        };
        Self { included: used(&self.included), excluded: used(&self.excluded) }
    }

    /// Returns the first pattern that matches none of these names.
    pub(crate) fn first_unused_pattern(&self, names: &BTreeSet<&str>) -> Option<&str> {
        let mut patterns = self.included.iter().chain(&self.excluded).map(String::as_str);
        patterns.find(|pattern| !matches_any(pattern, names))
    }

    /// Refuses a pattern of clusters that matches none, because a typing error would silently change rights
    /// or take alerts away.
    pub(crate) fn check_clusters(&self, clusters: &[WatchedCluster]) -> Result<(), String> {
        let names: BTreeSet<&str> = clusters.iter().map(|cluster| cluster.name.as_str()).collect();
        let Some(unused) = self.first_unused_pattern(&names) else { return Ok(()) };
        Err(format!("no cluster is named {unused:?}; use one of these: {}", Vec::from_iter(names).join(", ")))
    }
}

/// Writes the list as [`Patterns::parse`] reads it.
impl fmt::Display for Patterns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let escaped = |pattern: &String| pattern.replace('\\', r"\\").replace(',', r"\,").replace('!', r"\!");
        let included = self.included.iter().map(escaped);
        let excluded = self.excluded.iter().map(|pattern| format!("!{}", escaped(pattern)));
        f.write_str(&included.chain(excluded).collect::<Vec<_>>().join(", "))
    }
}

fn matches_any(pattern: &str, names: &BTreeSet<&str>) -> bool {
    names.iter().any(|name| matches(pattern, name))
}

/// Whether some name matches both patterns. If both have a `*`, only their beginnings and their ends can
/// conflict, because a name can have the middles of both.
fn overlap(left: &str, right: &str) -> bool {
    let (Some((left_start, left_end)), Some((right_start, right_end))) =
        (fixed_ends(left), fixed_ends(right))
    else {
        return matches(left, right) || matches(right, left);
    };
    let starts_fit = left_start.starts_with(right_start) || right_start.starts_with(left_start);
    let ends_fit = left_end.ends_with(right_end) || right_end.ends_with(left_end);
    starts_fit && ends_fit
}

/// Returns the text before the first `*` and that after the last, or `None` if the pattern has no `*`.
fn fixed_ends(pattern: &str) -> Option<(&str, &str)> {
    let (start, _) = pattern.split_once('*')?;
    let (_, end) = pattern.rsplit_once('*')?;
    Some((start, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typed_list_has_commas_exclusions_and_escapes() {
        let list = Patterns::parse(r"pay-* , !pay-test,, a\,b, \!c, d!, CORP\joe");
        assert!(["pay-api", "a,b", "!c", "d!", r"CORP\joe"].iter().all(|name| list.matches(name)));
        assert!(["pay-test", "a", "c"].iter().all(|name| !list.matches(name)));
        assert_eq!(Patterns::parse(&list.to_string()), list);
        assert_eq!(Patterns::parse("!hr-*").to_string(), "*, !hr-*");
    }

    #[test]
    fn a_list_covers_another_only_if_no_excluded_name_can_slip_in() {
        let role = Patterns::parse("*, !hr-*, !*-secret, !boss");
        for (silence, is_covered) in [
            ("pay-api", true),
            ("pay-*-eu", true),
            ("pay-*, !*-secret", true),
            ("!hr-*, !*-secret, !boss", true),
            ("*", false),
            ("h*-eu", false),
            ("pay-*", false),
            ("b*s", false),
            ("pay-api, hr-payroll", false),
        ] {
            let silence_list = Patterns::parse(silence);
            assert_eq!(
                silence_list.parts().into_iter().all(|part| role.covers(part)),
                is_covered,
                "{silence}"
            );
        }
    }
}
