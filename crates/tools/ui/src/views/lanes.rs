//! The partitions of a reader, the worst first, and their sums by topic.
//!
//! Each partition is drawn as a bar from the log start offset to the log end offset, with a ring at the
//! committed offset. Before the ring, it shows what the history says about the records. Beside the bar is an
//! estimate of when retention could delete unread records. For example, `within 2h` means two hours or
//! sooner.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use milepost_model::words::counted;

use super::detail::{Detail, LaneRank};
use super::{Frame, band, member_label, pager, words};
use crate::line::urgency;
use crate::model::{Bound, Finding, Lag, Lane, Member, ReaderStatus, Skip, WatchedCluster, When};
use crate::people::Act;
use crate::query::Query;

/// The most partitions on one page. If a reader has no more than that, they stay in the order of their names.
const PAGE_LANES: usize = 20;
/// The topics that are shown unfolded, and the most topics in a view.
const TOPICS_OPEN: usize = 8;
const TOPICS_MAX: usize = 200;
/// The most skips that a lane names, and the most characters of its note.
const SKIPS_MAX: usize = 3;
const NOTE_CHARS_MAX: usize = 300;

/// Returns the sum of the lags of these lanes, or `None` if there are no lanes.
pub(super) fn total_lag<'a>(lanes: impl Iterator<Item = &'a Lane>) -> Option<Lag> {
    lanes.map(|lane| lane.lag).reduce(add_lags)
}

fn add_lags(left: Lag, right: Lag) -> Lag {
    match (left, right) {
        (
            Lag::Behind { amount, unit, bound },
            Lag::Behind { amount: right_amount, bound: right_bound, .. },
        ) => {
            let bound = match (bound, right_bound) {
                (Bound::Exact, Bound::Exact) => Bound::Exact,
                (Bound::AtLeast, _) | (_, Bound::AtLeast) => Bound::AtLeast,
                (Bound::AtMost, _) | (_, Bound::AtMost) => Bound::AtMost,
            };
            Lag::Behind { amount: amount.saturating_add(right_amount), unit, bound }
        }
        // If only one lag has an amount, that amount is a lower bound of the sum.
        (Lag::Behind { amount, unit, .. }, _) | (_, Lag::Behind { amount, unit, .. }) => {
            Lag::Behind { amount, unit, bound: Bound::AtLeast }
        }
        // The sum is "no offset" only if both lags are. Otherwise, it is the first lag that says
        // something else.
        (Lag::NeverCommitted, _) => right,
        _ => left,
    }
}

/// What the tables of topics and of lanes both need.
struct Tables<'a> {
    frame: &'a Frame<'a>,
    detail: &'a Detail,
    query: &'a Query,
    rank: &'a dyn Fn(&Lane) -> LaneRank,
    skips: &'a [Skip],
    /// The word for the last skip of each lane that has one.
    skipped_lanes: BTreeMap<&'a str, &'static str>,
    /// The members of each lane, or `None` if the system does not tell.
    members_by_lane: Option<MembersByLane<'a>>,
    /// Whether the reader has an open warning or critical finding. Without one, a forecast of a loss is not
    /// highlighted.
    needs_action: bool,
}

type MembersByLane<'a> = BTreeMap<&'a str, Vec<&'a Member>>;

/// The table of a reader's topics, and that of its lanes. While no lane can be read, they show the last
/// values.
pub(super) fn tables(frame: &Frame<'_>, detail: &Detail, row: &ReaderStatus, query: &Query) -> Markup {
    let earlier = if row.lanes.is_empty() { detail.last_complete() } else { None };
    let row = earlier.unwrap_or(row);
    let skips = detail.check().map_or(&[][..], |check| &check.skips);
    let tables = Tables {
        frame,
        detail,
        query,
        rank: &detail.lane_rank(),
        skips,
        skipped_lanes: skips.iter().map(|skip| (skip.lane.as_str(), skip.word())).collect(),
        members_by_lane: members_by_lane(&detail.cluster, row),
        needs_action: detail.findings.iter().any(Finding::needs_action),
    };
    html! {
        @if earlier.is_some() { p.notice { "These are the last values that could be read, from " (words::time(row.read_ms)) "." } }
        (tables.topics_card(row)) (tables.lanes_card(row))
    }
}

/// Returns the members to which each partition is assigned. Returns `None` outside Kafka, and if the members
/// are not known.
fn members_by_lane<'a>(cluster: &WatchedCluster, row: &'a ReaderStatus) -> Option<MembersByLane<'a>> {
    if !cluster.is_kafka() {
        return None;
    }

    let mut by_lane = MembersByLane::new();
    for member in row.members.as_ref()? {
        for lane in &member.lanes {
            by_lane.entry(lane).or_default().push(member);
        }
    }
    Some(by_lane)
}

impl Tables<'_> {
    fn skip_word(&self, lane: &Lane) -> Option<&'static str> {
        self.skipped_lanes.get(lane.name.as_str()).copied()
    }

    fn has_missed_records(&self, lane: &Lane) -> bool {
        lane.has_lost || self.skip_word(lane).is_some()
    }

    /// A key that sorts the lanes that have lost or skipped records first, as the list does, and then the
    /// most urgent ones.
    fn lane_rank(&self, lane: &Lane) -> impl Ord + use<> {
        (!self.has_missed_records(lane), (self.rank)(lane))
    }

    /// Like [`Tables::lane_rank`] for all lanes of a topic: their most urgent loss counts, and then the sum
    /// of their lags.
    fn topic_rank(&self, lanes: &[Lane]) -> impl Ord + use<> {
        let has_missed_records = lanes.iter().any(|lane| self.has_missed_records(lane));
        let (has_lost_nothing, first_loss, _) = lanes.iter().map(urgency).min().expect("a chunk has a lane");
        let lag = total_lag(lanes.iter()).and_then(Lag::amount);
        (!has_missed_records, has_lost_nothing, first_loss, Reverse(lag))
    }

    /// Says that a lane has lost records, or when it will.
    fn loss_cell(&self, lane: &Lane, may_be_sooner: bool) -> Markup {
        if lane.has_lost {
            return html! { strong.bad { "has lost some" } };
        }
        match lane.loss {
            When::At(ms) => words::deadline(ms - self.frame.now_ms, may_be_sooner, self.needs_action),
            When::Never if lane.lag == Lag::BeyondEnd => html! { "may skip some" },
            When::Never if lane.position.is_none() => words::dash(),
            loss => words::when(loss, self.frame.now_ms, "never"),
        }
    }

    /// The sums by topic, the worst topic first. Only a Kafka group with several topics has this card.
    fn topics_card(&self, row: &ReaderStatus) -> Markup {
        let cluster = &self.detail.cluster;

        // The lanes are in the order of their names, so those of one topic are next to each other.
        let mut topics: Vec<&[Lane]> =
            row.lanes.chunk_by(|lane, next| cluster.topic(&lane.name) == cluster.topic(&next.name)).collect();
        if !cluster.is_kafka() || topics.len() < 2 {
            return html! {};
        }
        topics.sort_by_cached_key(|lanes| self.topic_rank(lanes));

        let shown = &topics[..topics.len().min(TOPICS_MAX)];
        let (unfolded, folded) = shown.split_at(shown.len().min(TOPICS_OPEN));
        html! {
            section.card #topics {
                header { h2 { "Topics" } span.soft { (counted(topics.len(), "topic")) ", the worst first" } }
                (self.topics_table(unfolded))
                @if !folded.is_empty() {
                    details.more { summary { (counted(folded.len(), "more topic")) } (self.topics_table(folded)) }
                }
                @if topics.len() > TOPICS_MAX { p.empty { code { "milepost group describe" } " shows all of them." } }
            }
        }
    }

    fn topics_table(&self, topics: &[&[Lane]]) -> Markup {
        html! {
            table.topics {
                thead { tr {
                    th scope="col" { "Topic" } th.log scope="col" { "Worst log" } th.number.count scope="col" { "Partitions" }
                    th.number.count scope="col" { "Members" } th.number scope="col" { "Lag" } th.loss scope="col" { "Loses records" }
                } }
                tbody { @for lanes in topics { (self.topic_row(lanes)) } }
            }
        }
    }

    /// The row of one topic. `lanes` has its partitions.
    fn topic_row(&self, lanes: &[Lane]) -> Markup {
        let name = self.detail.cluster.topic(&lanes[0].name);
        let link = Query { topic: Some(name.to_owned()), lane: None, page: None, ..self.query.clone() }
            .link("reader");

        // The band prefers a lane with a skip, but the time of the loss is that of the lane which loses
        // records first.
        let worst_lane = lanes.iter().min_by_key(|lane| self.lane_rank(lane));
        let first_to_lose = lanes
            .iter()
            .min_by_key(|lane| (!lane.has_lost, lane.loss, words::records_without_position(lane) == 0));
        let may_be_sooner =
            lanes.iter().any(|lane| lane.loss.why().is_some() || lane.unknown_limit.is_some());
        html! {
            tr.chosen[self.query.topic.as_deref() == Some(name)] {
                th scope="row" {
                    a href={ (link) "#lanes" } { (name) }
                    @if let Some(word) = lanes.iter().find_map(|lane| self.skip_word(lane)) { " " span.chip.warning { (word) } }
                }
                td.log { @if let Some(lane) = worst_lane { (band::small(lane, self.detail.passed(&lane.name), self.skips)) } }
                td.number.count { (lanes.len()) }
                td.number.count { @match self.count_members(lanes) { Some(count) => (count), None => (words::unknown()) } }
                td.number { @if let Some(lag) = total_lag(lanes.iter()) { (words::lag(lag)) } }
                td.loss { @if let Some(lane) = first_to_lose { (self.loss_cell(lane, may_be_sooner)) } }
            }
        }
    }

    /// Counts the members that read any of these lanes.
    fn count_members(&self, lanes: &[Lane]) -> Option<usize> {
        let members_by_lane = self.members_by_lane.as_ref()?;
        let members = lanes.iter().filter_map(|lane| members_by_lane.get(lane.name.as_str())).flatten();

        // Two members can have the same client id and host, so they are told apart by their addresses in
        // memory.
        let distinct: BTreeSet<*const Member> = members.map(|member| std::ptr::from_ref(*member)).collect();
        Some(distinct.len())
    }

    /// Returns the members of each lane if the table of lanes has a column for them, which it has if any lane
    /// is assigned.
    fn member_column(&self) -> Option<&MembersByLane<'_>> {
        self.members_by_lane.as_ref().filter(|members_by_lane| !members_by_lane.is_empty())
    }

    /// One page of the lanes, of all topics or of the one that the query names.
    fn lanes_card(&self, row: &ReaderStatus) -> Markup {
        let cluster = &self.detail.cluster;
        let terms = cluster.terms();
        let query = self.query;

        let mut lanes: Vec<&Lane> =
            row.lanes.iter().filter(|lane| self.detail.is_chosen(lane, query)).collect();
        if row.lanes.len() > PAGE_LANES {
            lanes.sort_by_cached_key(|lane| self.lane_rank(lane));
        }
        let page = query.page_within(lanes.len(), PAGE_LANES);
        let page_link =
            |page| format!("{}#lanes", Query { page: Some(page), ..query.clone() }.link("reader"));
        let all_topics_link = Query { topic: None, lane: None, page: None, ..query.clone() }.link("reader");
        let may_move = self.frame.rights.allows(Act::Move, &cluster.name, Some(&row.name));

        html! {
            section.card #lanes {
                header { h2 { (terms.lanes_heading) } (band::legend(cluster.is_kafka())) }
                @if query.topic.is_some() || lanes.len() > PAGE_LANES {
                    div.tools {
                        div.actions {
                            @if let Some(topic) = &query.topic {
                                code { (topic) }
                                a.button href={ (all_topics_link) "#lanes" } { "Show all topics" }
                                @if may_move { a.button href="#move" { (terms.move_label) " this topic" } }
                            } @else {
                                span.soft { "The worst first" }
                            }
                        }
                        (pager(page, PAGE_LANES, lanes.len(), terms.lane, page_link))
                    }
                }
                table.lanes {
                    thead { tr {
                        th scope="col" { "Name" } th.log scope="col" { "Log" } th.number.at scope="col" { (words::sentence(terms.position)) }
                        th.number scope="col" { "Lag" } th.loss scope="col" { "Loses records" }
                        @if self.member_column().is_some() { th.member scope="col" { "Member" } }
                    } }
                    tbody { @for lane in lanes.iter().skip((page - 1) * PAGE_LANES).take(PAGE_LANES) { (self.lane_row(row, lane)) } }
                }
                @if lanes.is_empty() { p.empty {
                    @if row.unknown.is_some() { "Its " (terms.positions) " could not be read." }
                    @else { "It has no " (terms.positions) @if query.topic.is_some() { " in this topic" } "." }
                } }
            }
        }
    }

    /// The row of one lane. If the view shows records, the name of the lane is a link to the records around
    /// its position.
    fn lane_row(&self, row: &ReaderStatus, lane: &Lane) -> Markup {
        let skips = self.skips.iter().filter(|skip| skip.lane == lane.name && skip.from < skip.until);
        html! {
            tr {
                th scope="row" {
                    @if self.detail.records.is_some() {
                        @let link = Query { lane: Some(lane.name.clone()), ..self.query.clone() }.link("reader");
                        a href={ (link) "#records" } { (lane.name) }
                    } @else { (lane.name) }
                }
                td.log {
                    (band::band(lane, self.detail.passed(&lane.name), self.skips))
                    div.ends {
                        span { (band::point(lane.start.as_ref())) }
                        span.note {
                            @for skip in skips.take(SKIPS_MAX) {
                                span.warn { (skip.word()) " " (words::number(skip.from)) "–" (words::number(skip.until - 1)) } " "
                            }
                            @if let Some(note) = &lane.note { (words::shortened(note, NOTE_CHARS_MAX)) }
                        }
                        span { (band::point(lane.end.as_ref())) }
                    }
                }
                td.number.at { @if lane.position.is_some() { (band::point(lane.position.as_ref())) } @else { (words::dash()) } }
                td.number {
                    @if lane.is_offline { strong { "offline" } } @else { (words::lag(lane.lag)) }
                    @if let count @ 1.. = words::records_without_position(lane) { div.soft { "up to " (words::number(count)) } }
                }
                td.loss { (self.loss_cell(lane, lane.unknown_limit.is_some())) }
                @if let Some(members_by_lane) = self.member_column() {
                    td.member {
                        @match members_by_lane.get(lane.name.as_str()).map(Vec::as_slice) {
                            Some([member]) => (member_label(member, row.members.as_deref().unwrap_or_default())),
                            Some(several) => (counted(several.len(), "member")),
                            None => span.never { "none" },
                        }
                    }
                }
            }
        }
    }
}
