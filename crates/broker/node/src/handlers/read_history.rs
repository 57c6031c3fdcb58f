//! ReadHistory (32002), version 0: a page of the history of positions.
//!
//! The first page of events waits until the history has everything from before the request, and any page may
//! wait for a download. The request waits as a fetch does, and shares the budget of fetches. Until its
//! deadline, it reads one part of its page in each turn.

use std::collections::BTreeSet;

use milepost_history::Tier;
use milepost_history_logs as history_logs;
use milepost_log::LogSet;
use milepost_model::{Instant, Offset, Timestamp};
use milepost_wire::ErrorCode;
use milepost_wire::messages::read_history::{
    NAMES_MAX, READER_WITHOUT_GROUP, ReadHistoryRequest, ReadHistoryResponse, RefusedGroup, SHARED_CLIENT,
    UncheckedGroup,
};

use super::{Context, Handled};
use crate::errors::Refusal;
use crate::history::deliveries::Doubt;
use crate::history::pages::{HistoryPage, HistoryQuery};
use crate::node::Node;
use crate::request::RequestKey;
use crate::schedule::fetches::{Awaited, FetchWait, UnfinishedFetch, WaitPolicy};

/// The longest wait, in milliseconds.
const WAIT_MS_MAX: u64 = 30_000;
/// To filter a byte of the history takes as long as to fetch this many.
const COST_FACTOR: usize = 8;
/// A larger page is sent at once if the rest must be downloaded, because no limit counts a wait's memory.
const HELD_DURING_DOWNLOAD_BYTES_MAX: usize = 16 << 10;

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &ReadHistoryRequest<'_>) -> Handled {
    match parse_query(request) {
        Ok(query) => {
            let wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0).min(WAIT_MS_MAX);
            let policy = if wait_ms == 0 { WaitPolicy::ReadAvailable } else { WaitPolicy::UntilDeadline };
            let deadline = context.now.monotonic.plus_ms(wait_ms);
            let reading = Reading { is_first_page: query.offset.is_none(), query, page: None };
            Box::new(reading).read_again(node, context.key.clone(), deadline, policy);
        }
        Err(why) => refuse(node, context.key, &Refusal::with_message(ErrorCode::InvalidRequest, why)),
    }
    Ok(())
}

fn parse_query(request: &ReadHistoryRequest<'_>) -> Result<HistoryQuery, String> {
    let Some(tier) = u8::try_from(request.tier).ok().and_then(Tier::from_number) else {
        return Err(format!("the history has no tier {}; ask for 0, 1 or 2", request.tier));
    };
    Ok(HistoryQuery {
        tier,
        from: Timestamp(request.from_timestamp),
        // A negative offset asks for the first page.
        offset: (request.offset >= 0).then_some(Offset(request.offset)),
        groups: parse_names(request.groups.as_deref())?,
        topics: parse_names(request.topics.as_deref())?,
        sweep: None,
    })
}

/// Checks the length of a list of groups or topics. A missing list stands for all.
fn parse_names(names: Option<&[&str]>) -> Result<Option<BTreeSet<String>>, String> {
    let Some(names) = names else { return Ok(None) };
    if names.len() > NAMES_MAX {
        return Err(format!("the request has {} names in one list; send at most {NAMES_MAX}", names.len()));
    }
    Ok(Some(names.iter().map(|name| (*name).to_owned()).collect()))
}

/// A request that has no answer yet.
struct Reading {
    query: HistoryQuery,
    is_first_page: bool,
    /// The parts of earlier turns.
    page: Option<HistoryPage>,
}

impl Reading {
    fn park(self: Box<Self>, node: &mut Node, key: RequestKey, deadline: Instant, awaited: Awaited) {
        let partitions = match awaited {
            Awaited::Download { .. } => vec![history_logs::partition(self.query.tier)],
            _ => Vec::new(),
        };
        node.park_fetch(FetchWait {
            key,
            deadline,
            end: deadline,
            awaited,
            partitions,
            session: None,
            fetch: self,
        });
    }
}

impl UnfinishedFetch<Node> for Reading {
    /// A page has no minimum size, so any progress is worth another attempt.
    fn may_be_enough(&self, _: &Node, _: &LogSet, _: &RequestKey) -> bool {
        true
    }

    fn yields_to_later_requests(&self) -> bool {
        false
    }

    fn read_again(
        mut self: Box<Self>,
        node: &mut Node,
        key: RequestKey,
        deadline: Instant,
        policy: WaitPolicy,
    ) {
        // The fetches of this step have used their budget, so the request waits for its turn.
        if policy != WaitPolicy::RespondNow && node.is_fetch_budget_spent() {
            return self.park(node, key, deadline, Awaited::FirstTurn);
        }

        let may_wait = policy == WaitPolicy::UntilDeadline && node.called_at() < deadline;
        let part = match (node.read_history(&key, &mut self.query, may_wait), &self.page) {
            (Ok(part), _) => part,
            // The client gets the parts before the error, and the error for its next request.
            (Err(_), Some(page)) => return respond(node, &key, &self, page),
            (Err(refusal), None) => return refuse(node, &key, &refusal),
        };
        node.spend_fetch_budget(part.cost_bytes * COST_FACTOR);

        let is_stalled = part.is_worth_waiting;
        let held_bytes = self.page.as_ref().map_or(0, HistoryPage::size_bytes);
        if is_stalled && may_wait && held_bytes <= HELD_DURING_DOWNLOAD_BYTES_MAX {
            let awaited = Awaited::Download { since: node.fetch_waits().last_wake() };
            return self.park(node, key, deadline, awaited);
        }

        let page = match self.page.take() {
            Some(mut page) => {
                page.extend(part);
                page
            }
            None => part,
        };
        if is_stalled || !may_wait || !page.takes_more(self.query.tier) {
            return respond(node, &key, &self, &page);
        }

        // Each turn counts as a new beginning, so that paused fetches need not wait for the end of a long
        // log.
        let awaited = Awaited::NextTurn { begun: node.called_at(), read_bytes: page.size_bytes() };
        self.query.offset = page.next;
        self.page = Some(page);
        self.park(node, key, deadline, awaited);
    }
}

fn respond(node: &Node, key: &RequestKey, reading: &Reading, page: &HistoryPage) {
    // Only the first page names the groups that the client has asked for, but may not describe.
    let mut refused_groups = Vec::new();
    if reading.is_first_page {
        let access = node.access(key);
        for group_id in reading.query.groups.iter().flatten() {
            if let Err(error_code) = access.group(group_id) {
                refused_groups.push(RefusedGroup { group_id, error_code });
            }
        }
    }

    let unchecked = page.unchecked.iter().map(|(group_id, doubt)| {
        let reason = match doubt {
            Doubt::SharedClient => SHARED_CLIENT,
            Doubt::ReaderWithoutGroup => READER_WITHOUT_GROUP,
        };
        UncheckedGroup { group_id, reason }
    });
    let response = ReadHistoryResponse {
        unchecked_groups: unchecked.collect(),
        state: page.state,
        is_current: page.is_current,
        through_timestamp: page.through.map_or(-1, |time| time.0),
        has_more: page.has_more,
        is_disk_full: page.is_disk_full,
        next_offset: page.next.map_or(-1, |next| next.0),
        refused_groups,
        chunks: page.chunks.iter().map(Vec::as_slice).collect(),
        ..ReadHistoryResponse::default()
    };
    node.respond(key, &response);
}

fn refuse(node: &Node, key: &RequestKey, refusal: &Refusal) {
    let error_code = refusal.code;
    let error_message = refusal.message.as_deref();
    node.respond(key, &ReadHistoryResponse { error_code, error_message, ..ReadHistoryResponse::default() });
}
