//! The URL of a view. It has all of the view's state, so that it can be shared.

use serde::{Deserialize, Serialize};

use crate::change_request::{Begin, BusyMembers, Delete};
use crate::model::{Key, Period};
use crate::{ChangeRequest, RecordPart};

/// The charts reach at most to the year 2100.
const TIME_MAX_MS: i64 = 4_102_444_800_000;

/// The parameters in the URL of a view. The names of the fields are those in the URL.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Query {
    /// The name of a reader.
    pub(crate) name: Option<String>,
    /// The name of a cluster.
    pub(crate) cluster: Option<String>,
    /// The index of a cluster. The page's own links use `cluster`, which does not depend on the order of the
    /// clusters.
    #[serde(skip_serializing)]
    pub(crate) source: Option<usize>,
    /// Text that the names, topics, client ids or findings in the list contain.
    pub(crate) q: Option<String>,
    pub(crate) show: Option<Show>,
    pub(crate) sort: Option<Sort>,
    pub(crate) reverse: Option<bool>,
    /// The page of a table, counted from 1.
    pub(crate) page: Option<usize>,
    /// The topic whose partitions a reader shows.
    pub(crate) topic: Option<String>,
    pub(crate) lane: Option<String>,
    /// The offset of a record to trace, or the text to search for.
    pub(crate) record: Option<String>,
    /// Where that text is searched; by default in the key.
    pub(crate) part: Option<RecordPart>,
    /// The offset of the record to show whole; by default the next one.
    pub(crate) offset: Option<String>,
    /// The id of an operation.
    pub(crate) id: Option<String>,
    /// The rule whose findings to acknowledge or silence.
    pub(crate) rule: Option<String>,
    /// How far back the charts reach, or the search for a record.
    pub(crate) span: Option<Span>,
    /// The range to which the charts are zoomed, in milliseconds since 1970. It overrides `span`.
    pub(crate) from: Option<i64>,
    pub(crate) until: Option<i64>,
    pub(crate) lag: Option<LagIn>,
    pub(crate) rows: Option<Rows>,
    /// The target of a move. This field and the following ones stand for those of a [`ChangeRequest`].
    pub(crate) to: Option<String>,
    pub(crate) event: Option<String>,
    pub(crate) snapshot: Option<String>,
    pub(crate) skip: Option<String>,
    pub(crate) delete: Option<Delete>,
    /// Stands for [`ChangeRequest::force`].
    pub(crate) drastic: Option<bool>,
    pub(crate) no_undo: Option<bool>,
    pub(crate) live: Option<bool>,
    pub(crate) only_back: Option<bool>,
    pub(crate) if_at: Option<String>,
    pub(crate) begin: Option<Begin>,
    pub(crate) members: Option<BusyMembers>,
}

/// A part of the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Show {
    Losing,
    AtRisk,
    Behind,
    Unknown,
}

/// The column by which the list is sorted. `Trouble` puts first the readers with findings, and then those
/// that are furthest behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Sort {
    #[default]
    Trouble,
    Name,
    State,
    Lag,
    TimeLag,
    Read,
    Written,
    CatchUp,
    Expiry,
    Finding,
}

/// What the chart of the lag measures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LagIn {
    #[default]
    Records,
    Time,
}

/// What the rows of the heat map are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Rows {
    #[default]
    Partitions,
    Members,
}

/// How far back the charts reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) enum Span {
    #[serde(rename = "1h")]
    Hour,
    #[serde(rename = "6h")]
    SixHours,
    #[serde(rename = "24h")]
    Day,
    #[serde(rename = "7d")]
    Week,
    #[serde(rename = "90d")]
    Quarter,
}

impl Span {
    /// Each span with its label, the shortest first.
    pub(crate) const ALL: [(Self, &str); 5] = [
        (Self::Hour, "1h"),
        (Self::SixHours, "6h"),
        (Self::Day, "24h"),
        (Self::Week, "7d"),
        (Self::Quarter, "90d"),
    ];

    pub(crate) const fn ms(self) -> i64 {
        let hours = match self {
            Self::Hour => 1,
            Self::SixHours => 6,
            Self::Day => 24,
            Self::Week => 7 * 24,
            Self::Quarter => 90 * 24,
        };
        hours * 3_600_000
    }

    /// Returns the shortest span that shows an incident of this length, and some time before it. More than
    /// a day is costly to load, so people have to ask for it.
    fn covering(incident_ms: i64) -> Self {
        let mut spans = [Self::Hour, Self::SixHours].into_iter();
        spans.find(|span| span.ms() / 6 * 5 >= incident_ms).unwrap_or(Self::Day)
    }
}

/// Parses an offset as people type it, or copy it from the page with its separators.
pub(crate) fn parse_offset(text: &str) -> Result<i64, String> {
    match text.trim().replace(',', "").parse() {
        Ok(offset @ 0..) => Ok(offset),
        _ => Err(format!("invalid offset {text:?}: expected a number from 0 on")),
    }
}

impl Query {
    /// Returns the time that the charts cover. `incident_ms` is for how long the reader has had a finding.
    pub(crate) fn period(&self, incident_ms: i64) -> Result<Period, &'static str> {
        match (self.from, self.until) {
            (None, None) => Ok(Period::Last(self.span.unwrap_or_else(|| Span::covering(incident_ms)).ms())),
            (Some(from @ 0..), Some(until @ ..=TIME_MAX_MS)) if from < until => {
                Ok(Period::Between(from, until))
            }
            _ => Err("a range needs from=TIME and a later until=TIME, both in milliseconds since 1970"),
        }
    }

    pub(crate) fn for_cluster(name: &str) -> Self {
        Self { cluster: Some(name.to_owned()), ..Self::default() }
    }

    pub(crate) fn for_reader(key: &Key) -> Self {
        Self { name: Some(key.name.clone()), ..Self::for_cluster(&key.cluster) }
    }

    /// Returns the query that asks for the plan of this change. Flags that are off are left out of the URL.
    pub(crate) fn for_change(key: &Key, request: ChangeRequest) -> Self {
        let ChangeRequest {
            target,
            event,
            snapshot,
            skip,
            delete,
            lane,
            force,
            no_undo,
            live,
            only_back,
            if_at,
            begin,
            members,
        } = request;
        Self {
            to: target,
            event,
            snapshot,
            skip,
            delete,
            lane,
            drastic: force.then_some(true),
            no_undo: no_undo.then_some(true),
            live: live.then_some(true),
            only_back: only_back.then_some(true),
            if_at,
            begin,
            members,
            ..Self::for_reader(key)
        }
    }

    /// Returns the change that this query asks for. A form also sends its empty fields, which count as
    /// missing.
    pub(crate) fn request(&self) -> ChangeRequest {
        let unless_blank = |text: &Option<String>| {
            text.as_deref().map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned)
        };
        ChangeRequest {
            target: unless_blank(&self.to),
            event: unless_blank(&self.event),
            snapshot: unless_blank(&self.snapshot),
            skip: unless_blank(&self.skip),
            delete: self.delete,
            lane: self.lane.clone().filter(|lane| !lane.is_empty()),
            force: self.drastic == Some(true),
            no_undo: self.no_undo == Some(true),
            live: self.live == Some(true),
            only_back: self.only_back == Some(true),
            if_at: self.if_at.clone(),
            begin: self.begin,
            members: self.members,
        }
    }

    /// Whether the query names this topic, or none.
    pub(crate) fn selects_topic(&self, topic: &str) -> bool {
        self.topic.as_deref().is_none_or(|chosen| chosen == topic)
    }

    /// Returns the page that the query asks for, or the nearest one that a table with this many rows has.
    pub(crate) fn page_within(&self, rows: usize, rows_per_page: usize) -> usize {
        let last_page = rows.div_ceil(rows_per_page).max(1);
        self.page.unwrap_or(1).clamp(1, last_page)
    }

    /// Returns a link to `path` with this query. The link is relative, so it also works below the path of a
    /// proxy.
    pub(crate) fn link(&self, path: &str) -> String {
        let query = self.encoded();
        if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") }
    }

    /// Returns the query as a URL has it.
    pub(crate) fn encoded(&self) -> String {
        serde_urlencoded::to_string(self).expect("it has only text and numbers")
    }
}
