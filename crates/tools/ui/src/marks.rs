//! What people have said about findings. An acknowledgement is for findings that somebody has seen, and ends with them. A silence is
//! for a time, and also covers findings that have not begun. Pure.

use std::collections::BTreeSet;

use milepost_ops::pattern;
use serde::{Deserialize, Serialize};

use crate::model::{Acknowledged, Finding, Place};

/// The findings of one rule about one reader, or about a place, that a person has accepted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Acknowledgement {
    pub(crate) address: String,
    pub(crate) reader: Option<String>,
    pub(crate) rule: String,
    /// See [`Finding::identity`].
    pub(crate) findings: BTreeSet<u64>,
    #[serde(flatten)]
    pub(crate) acknowledged: Acknowledged,
}

/// A time in which some findings of a place notify nobody.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Silence {
    /// The address of the place.
    pub address: String,
    /// A pattern of the names of readers. `*` also covers the findings about the place itself.
    pub readers: String,
    /// `None`: all rules.
    pub rule: Option<String>,
    /// Who has made it, why, and until when.
    #[serde(flatten)]
    pub by: Acknowledged,
}

/// All acknowledgements and silences of a page.
#[derive(Clone, Debug, Default)]
pub struct Marks {
    pub(crate) acknowledgements: Vec<Acknowledgement>,
    pub(crate) silences: Vec<Silence>,
    /// Why some may be missing.
    pub(crate) problem: Option<String>,
}

impl Acknowledgement {
    pub(crate) fn covers(&self, finding: &Finding) -> bool {
        finding.rule == self.rule && self.findings.contains(&finding.identity)
    }
}

impl Silence {
    /// Names it in forms and files. A second silence for the same readers and rule replaces the first.
    pub(crate) fn id(&self) -> String {
        format!(
            "{:016x}",
            crate::stable_hash([&*self.address, &self.readers].into_iter().chain(self.rule.as_deref()))
        )
    }

    pub(crate) fn is_active(&self, now_ms: i64) -> bool {
        self.by.until_ms.is_some_and(|until_ms| now_ms < until_ms)
    }

    /// `None` stands for the place itself.
    pub(crate) fn takes_reader(&self, reader: Option<&str>) -> bool {
        reader.map_or(self.readers == "*", |reader| pattern::matches(&self.readers, reader))
    }
}

impl Marks {
    /// Whether [`Marks::apply`] could change the findings of a reader with this name.
    pub(crate) fn may_concern(&self, reader: &str) -> bool {
        self.acknowledgements.iter().any(|acknowledgement| acknowledgement.reader.as_deref() == Some(reader))
            || self.silences.iter().any(|silence| silence.takes_reader(Some(reader)))
    }

    /// The silences of a place that have not ended.
    pub(crate) fn silences_of<'a>(
        &'a self,
        place: &'a Place,
        now_ms: i64,
    ) -> impl Iterator<Item = &'a Silence> {
        self.silences
            .iter()
            .filter(move |silence| silence.address == place.address && silence.is_active(now_ms))
    }

    /// Marks the findings of a reader, or else of the place, and sorts them: the open ones first, and the most severe of each kind.
    pub(crate) fn apply(&self, place: &Place, reader: Option<&str>, findings: &mut [Finding], now_ms: i64) {
        for acknowledgement in self
            .acknowledgements
            .iter()
            .filter(|known| known.reader.as_deref() == reader && known.address == place.address)
        {
            for finding in findings.iter_mut().filter(|finding| acknowledgement.covers(finding)) {
                finding.acknowledged = Some(Box::new(acknowledgement.acknowledged.clone()));
            }
        }
        for silence in self.silences_of(place, now_ms).filter(|silence| silence.takes_reader(reader)) {
            for finding in findings
                .iter_mut()
                .filter(|finding| silence.rule.as_ref().is_none_or(|rule| rule == finding.rule))
            {
                finding.acknowledged.get_or_insert_with(|| Box::new(silence.by.clone()));
            }
        }
        findings.sort_by_key(|finding| (!finding.is_open(), std::cmp::Reverse(finding.severity)));
    }
}
