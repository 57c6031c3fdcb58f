//! The partitions of a reader, the worst first, and their sums by topic.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};

use super::reader::Detail;
use super::{Frame, band, pager, words};
use crate::listing::urgency;
use crate::model::{Bound, Lag, Lane, Member, Place, ReaderStatus, Severity, Skip, When};
use crate::people::Act;
use crate::query::Query;

/// The partitions of one view. Fewer than that stay in the order of their names.
const PAGE_LANES: usize = 20;
/// The topics that are shown at once, and the most in a view.
const TOPICS_OPEN: usize = 8;
const TOPICS_MAX: usize = 200;
/// The most skips that a lane names, and characters of its note.
const SKIPS_MAX: usize = 3;
const NOTE_CHARS_MAX: usize = 300;

/// The lanes of the topic that the query names, or all, the worst first.
pub(crate) fn chosen<'a>(place: &Place, row: &'a ReaderStatus, query: &Query) -> Vec<&'a Lane> {
    let mut lanes: Vec<&Lane> = row.lanes.iter().filter(|lane| is_chosen(place, lane, query)).collect();
    lanes.sort_by_key(|lane| urgency(lane));
    lanes
}

pub(super) fn is_chosen(place: &Place, lane: &Lane, query: &Query) -> bool {
    query.topic.as_deref().is_none_or(|topic| place.topic(&lane.name) == topic)
}

/// The sum of some lags. It is only a bound if one is unknown.
pub(super) fn lag_of<'a>(lanes: impl Iterator<Item = &'a Lane>) -> Option<Lag> {
    lanes.map(|lane| lane.lag).reduce(|sum, one| match (sum, one) {
        (Lag::Behind { amount, unit, bound }, Lag::Behind { amount: more, bound: other, .. }) => {
            let bound = match (bound, other) {
                (Bound::AtLeast, _) | (_, Bound::AtLeast) => Bound::AtLeast,
                (Bound::Exact, other) => other,
                (Bound::AtMost, _) => Bound::AtMost,
            };
            Lag::Behind { amount: amount.saturating_add(more), unit, bound }
        }
        (Lag::Behind { amount, unit, .. }, _) | (_, Lag::Behind { amount, unit, .. }) => {
            Lag::Behind { amount, unit, bound: Bound::AtLeast }
        }
        (Lag::NeverCommitted, other) | (other, _) => other,
    })
}

/// What both tables need.
struct Tables<'a> {
    frame: &'a Frame<'a>,
    detail: &'a Detail,
    query: &'a Query,
    skips: &'a [Skip],
    skipped: BTreeSet<&'a str>,
    /// The members of each lane; `None` if the system does not tell.
    members: Option<BTreeMap<&'a str, Vec<&'a Member>>>,
    /// Whether the reader has an open warning. Without one, a forecast is no alarm.
    needs_action: bool,
}

pub(super) fn tables(frame: &Frame<'_>, detail: &Detail, row: &ReaderStatus, query: &Query) -> Markup {
    let skips = detail.story.value.as_ref().map_or(&[][..], |story| &story.check.skips);
    let mut members =
        row.members.as_ref().filter(|_| detail.place.is_kafka()).map(|_| BTreeMap::<_, Vec<_>>::new());
    for member in row.members.iter().flatten() {
        for lane in &member.lanes {
            members.iter_mut().for_each(|all| all.entry(lane.as_str()).or_default().push(member));
        }
    }
    let skipped = skips.iter().map(|skip| skip.lane.as_str()).collect();
    let needs_action =
        detail.findings.iter().any(|finding| finding.is_open() && finding.severity > Severity::Notice);
    let tables = Tables { frame, detail, query, skips, skipped, members, needs_action };
    html! { (tables.topics(row)) (tables.lanes(row)) }
}

impl Tables<'_> {
    /// As in the list: what has lost or skipped records comes first.
    fn rank(&self, lane: &Lane) -> impl Ord + use<> {
        (!lane.has_lost && !self.skipped.contains(lane.name.as_str()), urgency(lane))
    }

    fn loss(&self, lane: &Lane, may_be_sooner: bool) -> Markup {
        html! {
            @match lane.loss {
                _ if lane.has_lost => strong.bad { "has lost some" },
                When::At(ms) => (words::deadline(ms - self.frame.now_ms, may_be_sooner, self.needs_action)),
                loss => (words::when(loss, self.frame.now_ms, "no")),
            }
        }
    }

    fn topics(&self, row: &ReaderStatus) -> Markup {
        let place = &self.detail.place;
        let mut topics: Vec<&[Lane]> =
            row.lanes.chunk_by(|one, next| place.topic(&one.name) == place.topic(&next.name)).collect();
        if !place.is_kafka() || topics.len() < 2 {
            return html! {};
        }
        topics.sort_by_cached_key(|lanes| {
            let (has_none_skipped, (has_none_lost, loss, _)) = (
                lanes.iter().all(|lane| !lane.has_lost && !self.skipped.contains(lane.name.as_str())),
                lanes.iter().map(urgency).min().expect("a chunk has a lane"),
            );
            (
                has_none_skipped,
                has_none_lost,
                loss,
                std::cmp::Reverse(lag_of(lanes.iter()).and_then(Lag::amount)),
            )
        });
        let table = |topics: &[&[Lane]]| {
            html! { table.topics {
                thead { tr {
                    th scope="col" { "Topic" } th.log scope="col" { "Worst log" } th.number.count scope="col" { "Partitions" }
                    th.number.count scope="col" { "Members" } th.number scope="col" { "Lag" } th.loss scope="col" { "Loses records" }
                } }
                tbody { @for lanes in topics { (self.topic(lanes)) } }
            } }
        };
        let (open, folded) = topics[..topics.len().min(TOPICS_MAX)].split_at(topics.len().min(TOPICS_OPEN));
        html! {
            section.card #topics {
                header { h2 { "Topics" } span.soft { (words::counted(topics.len(), "topic")) ", the worst first" } }
                (table(open))
                @if !folded.is_empty() { details.more { summary { (words::counted(folded.len(), "more topic")) } (table(folded)) } }
                @if topics.len() > TOPICS_MAX { p.empty { code { "milepost group describe" } " shows all of them." } }
            }
        }
    }

    fn topic(&self, lanes: &[Lane]) -> Markup {
        let name = self.detail.place.topic(&lanes[0].name);
        let (first, worst) =
            (lanes.iter().min_by_key(|lane| urgency(lane)), lanes.iter().min_by_key(|lane| self.rank(lane)));
        let may_be_sooner = lanes.iter().any(|lane| lane.loss.why().or(lane.unknown_limit).is_some());
        let members = self.members.as_ref().map(|all| {
            let members = lanes.iter().filter_map(|lane| all.get(lane.name.as_str())).flatten();
            members.map(|member| std::ptr::from_ref(*member)).collect::<BTreeSet<_>>().len()
        });
        let link = Query { topic: Some(name.to_owned()), lane: None, page: None, ..self.query.clone() }
            .link("reader");
        html! {
            tr.chosen[self.query.topic.as_deref() == Some(name)] {
                th scope="row" {
                    a href={ (link) "#lanes" } { (name) }
                    @if lanes.iter().any(|lane| self.skipped.contains(lane.name.as_str())) { " " span.chip.warning { "skipped" } }
                }
                td.log { @if let Some(lane) = worst { (band::small(lane, self.skips)) } }
                td.number.count { (lanes.len()) }
                td.number.count { @match members { Some(count) => (count), None => (words::unknown()) } }
                td.number { @if let Some(lag) = lag_of(lanes.iter()) { (words::lag(lag)) } }
                td.loss { @if let Some(lane) = first { (self.loss(lane, may_be_sooner)) } }
            }
        }
    }

    fn lanes(&self, row: &ReaderStatus) -> Markup {
        let (place, query) = (&self.detail.place, self.query);
        let mut lanes: Vec<&Lane> = row.lanes.iter().filter(|lane| is_chosen(place, lane, query)).collect();
        if row.lanes.len() > PAGE_LANES {
            lanes.sort_by_cached_key(|lane| self.rank(lane));
        }
        let page = query.page.unwrap_or(1).clamp(1, lanes.len().div_ceil(PAGE_LANES).max(1));
        let link = |page| format!("{}#lanes", Query { page: Some(page), ..query.clone() }.link("reader"));
        let may_move = self.frame.rights.allows(Act::Move, &place.name, Some(&row.name));
        html! {
            section.card #lanes {
                header { h2 { @if place.is_kafka() { "Partitions" } @else { "Lanes" } } (band::legend()) }
                @if query.topic.is_some() || lanes.len() > PAGE_LANES {
                    div.tools {
                        div.actions { @if let Some(topic) = &query.topic {
                            code { (topic) }
                            a.button href={ (Query { topic: None, lane: None, page: None, ..query.clone() }.link("reader")) "#lanes" } { "Show all topics" }
                            @if may_move { a.button href="#move" { "Move this topic" } }
                        } @else { span.soft { "The worst first" } } }
                        (pager(page, PAGE_LANES, lanes.len(), if place.is_kafka() { "partition" } else { "lane" }, link))
                    }
                }
                table.lanes {
                    thead { tr {
                        th scope="col" { "Name" } th.log scope="col" { "Log" } th.number.at scope="col" { "Position" }
                        th.number scope="col" { "Lag" } th.loss scope="col" { "Loses records" }
                        @if self.members.as_ref().is_some_and(|all| !all.is_empty()) { th.member scope="col" { "Member" } }
                    } }
                    tbody { @for lane in lanes.iter().skip((page - 1) * PAGE_LANES).take(PAGE_LANES) { (self.lane(lane)) } }
                }
                @if lanes.is_empty() { p.empty { "It has no positions" @if query.topic.is_some() { " in this topic" } "." } }
            }
        }
    }

    fn lane(&self, lane: &Lane) -> Markup {
        let skips = self.skips.iter().filter(|skip| skip.lane == lane.name && skip.from < skip.until);
        html! {
            tr {
                th scope="row" {
                    @if self.detail.records.is_some() && lane.position.is_some() {
                        a href={ (Query { lane: Some(lane.name.clone()), ..self.query.clone() }.link("reader")) "#records" } { (lane.name) }
                    } @else { (lane.name) }
                }
                td.log {
                    (band::band(lane, self.skips))
                    div.ends {
                        span { (band::point(lane.start.as_ref())) }
                        span.note {
                            @for skip in skips.take(SKIPS_MAX) {
                                span.warn { "skipped " (words::number(skip.from)) "–" (words::number(skip.until - 1)) } " "
                            }
                            @if let Some(note) = &lane.note { (words::shortened(note, NOTE_CHARS_MAX)) }
                        }
                        span { (band::point(lane.end.as_ref())) }
                    }
                }
                td.number.at { @if lane.position.is_some() { (band::point(lane.position.as_ref())) } @else { (words::none()) } }
                td.number { (words::lag(lane.lag)) }
                td.loss { (self.loss(lane, lane.unknown_limit.is_some())) }
                @if let Some(all) = self.members.as_ref().filter(|all| !all.is_empty()) {
                    td.member { @match all.get(lane.name.as_str()).map(Vec::as_slice) {
                        Some([one]) => { (words::name(&one.client)) @if let Some(host) = &one.host { " " span.soft { (host) } } }
                        Some(several) => (words::counted(several.len(), "member")),
                        None => span.never { "none" },
                    } }
                }
            }
        }
    }
}
