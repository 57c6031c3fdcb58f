//! Patterns of names, in roles and in the routes of notifications.

use milepost_ops::pattern::matches;
use serde::Deserialize;

use crate::model::Place;

/// Each matches a whole name. `*` stands for any text, and every other character for itself.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(transparent)]
pub(crate) struct Patterns(Vec<String>);

impl Patterns {
    pub(crate) fn all() -> Self {
        Self(vec!["*".to_owned()])
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn is_all(&self) -> bool {
        self.0.iter().any(|pattern| pattern == "*")
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.iter().any(|pattern| matches(pattern, name))
    }

    /// As [`Patterns::matches`]; `None` stands for all names.
    pub(crate) fn covers(&self, name: Option<&str>) -> bool {
        name.map_or_else(|| self.is_all(), |name| self.matches(name))
    }

    /// Refuses a pattern of clusters that matches none, because a typing error would silently take rights or alerts away.
    pub(crate) fn check_clusters(&self, places: &[Place]) -> Result<(), String> {
        let is_unused = |pattern: &&String| !places.iter().any(|place| matches(pattern, &place.name));
        let Some(unused) = self.0.iter().find(is_unused) else { return Ok(()) };
        let names: Vec<&str> = places.iter().map(|place| place.name.as_str()).collect();
        Err(format!("no cluster is named {unused:?}; use one of these: {}", names.join(", ")))
    }
}

/// Patterns of which those with a leading `!` exclude names. Exclusions alone leave all other names.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "Vec<String>")]
pub(crate) struct Selector {
    pub(crate) included: Patterns,
    excluded: Patterns,
}

impl From<Vec<String>> for Selector {
    fn from(patterns: Vec<String>) -> Self {
        let excluded: Vec<String> =
            patterns.iter().filter_map(|pattern| pattern.strip_prefix('!')).map(str::to_owned).collect();
        let included: Vec<String> =
            patterns.into_iter().filter(|pattern| !pattern.starts_with('!')).collect();
        let included =
            if included.is_empty() && !excluded.is_empty() { Patterns::all() } else { Patterns(included) };
        Self { included, excluded: Patterns(excluded) }
    }
}

impl Selector {
    pub(crate) fn all() -> Self {
        Self { included: Patterns::all(), excluded: Patterns::default() }
    }

    /// `None` stands for the cluster itself, which no exclusion of a name removes.
    pub(crate) fn takes(&self, name: Option<&str>) -> bool {
        self.included.covers(name) && !name.is_some_and(|name| self.excluded.matches(name))
    }

    /// The first pattern that matches none of these names.
    pub(crate) fn unused<'a>(&self, names: &(impl Iterator<Item = &'a str> + Clone)) -> Option<&str> {
        let mut patterns = self.included.0.iter().chain(&self.excluded.0);
        patterns.find(|pattern| !names.clone().any(|name| matches(pattern, name))).map(String::as_str)
    }
}
