//! Fetch (1), versions 4–18: whole batches below the high watermark, at once or when there are enough bytes.
//!
//! Partitions are read in the order of the request or of the session. The first batch is returned whole even
//! if it is larger than every limit, so that no consumer gets stuck before it. In a session
//! (`fetch_sessions`) a response contains only partitions that have changed.
//!
//! A **look** reads all partitions once. If it uses up the budget of a step, the fetch is paused, and
//! continues its look in a later step.

mod plan;
mod read;

use milepost_log::{FirstBatch, LogSet};
use milepost_model::Instant;
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchRequest, FetchResponse, FetchableTopicResponse,
    LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};

use super::{Context, Handled};
use crate::cluster::placement::Broker;
use crate::fetch_sessions::{SessionId, SessionPartition};
use crate::node::Node;
use crate::request::{ConnectionId, RequestKey};
use crate::schedule::crowd::WaitLength;
use crate::schedule::fetches::{Awaited, FetchWait, UnfinishedFetch, WaitPolicy};
use plan::{FetchPlan, PlanSession, refuse_session};
use read::{Answer, Answers, Found, Progress};

/// The first version whose answers name the leader and its address beside NOT_LEADER and FENCED_LEADER_EPOCH.
const ENDPOINTS_FROM: i16 = 16;
/// The first version whose clients tolerate a late response. kafka-go sends version 10 at most, and gives up
/// soon after the time that it asked for.
const LONGER_WAITS_FROM: i16 = 12;
/// A response copies this many bytes of records even if they were read in earlier steps, because that is
/// quicker than to avoid it.
const COPIED_BYTES_MAX: usize = 64 << 10;
/// What it costs of the budget to encode one partition or to watch it.
const FINISHED_PARTITION_BYTES: usize = 128;

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &FetchRequest<'_>) -> Handled {
    end_earlier(node, context.key.connection, SessionId(request.session_id));
    let plan = match plan::plan(node, context, request) {
        Ok(plan) => plan,
        Err(error_code) => {
            refuse_session(node, context.key, 0, error_code);
            return Ok(());
        }
    };
    node.note_fetch_offsets(context.key, request, context.now);
    let max_wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0);
    let deadline = context.now.monotonic.plus_ms(max_wait_ms);
    let wait_policy = if max_wait_ms == 0 { WaitPolicy::ReadAvailable } else { WaitPolicy::UntilDeadline };
    Look::new(plan, wait_policy).go_on(node, context.key.clone(), deadline);
    Ok(())
}

/// Answers the waiting fetch of a session when its connection sends the next one. A Kafka broker reads a
/// request only after it has answered the one before, so a client may send two together.
fn end_earlier(node: &mut Node, connection: ConnectionId, session: SessionId) {
    let is_earlier =
        node.fetch_waits().in_session(session).is_some_and(|wait| wait.key.connection == connection);
    if is_earlier && let Some(wait) = node.fetch_waits().take_session(session) {
        node.resume_fetch(wait, WaitPolicy::RespondNow);
    }
}

/// A fetch that waits, and what its last look found in each partition.
struct Unfinished {
    plan: FetchPlan,
    found: Vec<Found>,
    /// Whether it waits longer than it asked.
    has_added_wait: bool,
}

impl UnfinishedFetch<Node> for Unfinished {
    fn may_be_enough(&self, node: &Node, logs: &LogSet, key: &RequestKey) -> bool {
        // Any record ends the added wait, also if the fetch wants more bytes.
        let min_bytes = if self.has_added_wait { 1 } else { bounds(node, key, &self.plan, 0).1 };
        read::may_be_enough(logs, &self.plan, &self.found, min_bytes)
    }

    fn yields_to_later_requests(&self) -> bool {
        true
    }

    fn read_again(
        self: Box<Self>,
        node: &mut Node,
        key: RequestKey,
        deadline: Instant,
        wait_policy: WaitPolicy,
    ) {
        Look::new(self.plan, wait_policy).go_on(node, key, deadline);
    }
}

/// A fetch that reads its partitions.
struct Look {
    plan: FetchPlan,
    wait_policy: WaitPolicy,
    answers: Answers,
    /// `FetchWaits::last_wake` when it read the first partition.
    since: u64,
    /// The records that count for the limit of the client already.
    charged_bytes: usize,
    /// When it read the first partition, if that was in an earlier step.
    begun: Option<Instant>,
}

impl UnfinishedFetch<Node> for Look {
    fn may_be_enough(&self, _: &Node, _: &LogSet, _: &RequestKey) -> bool {
        true
    }

    fn yields_to_later_requests(&self) -> bool {
        true
    }

    fn read_again(
        mut self: Box<Self>,
        node: &mut Node,
        key: RequestKey,
        deadline: Instant,
        wait_policy: WaitPolicy,
    ) {
        self.wait_policy = self.wait_policy.min(wait_policy);
        self.go_on(node, key, deadline);
    }
}

impl Look {
    fn new(plan: FetchPlan, wait_policy: WaitPolicy) -> Self {
        Self { plan, wait_policy, answers: Answers::default(), since: 0, charged_bytes: 0, begun: None }
    }

    /// Reads as far as the budget allows. After the last partition it responds if there are enough bytes or
    /// if it may not wait.
    fn go_on(mut self, node: &mut Node, key: RequestKey, deadline: Instant) {
        if self.wait_policy != WaitPolicy::RespondNow && node.is_fetch_budget_spent() {
            return self.pause(node, key, deadline);
        }
        if self.begun.is_none() {
            self.plan.add_session(node, &key);
            self.since = node.fetch_waits().last_wake();
        }
        let (max_bytes, min_bytes) = bounds(node, &key, &self.plan, self.charged_bytes);
        let first = match node.fetch_quota_bytes(&key) {
            0 => FirstBatch::OnlyIfFits,
            _ => FirstBatch::AlwaysWhole,
        };
        if self.answers.read_on(node, &key, &self.plan, (max_bytes, first), self.wait_policy)
            == Progress::Paused
        {
            self.begun.get_or_insert(node.called_at());
            self.answers.own_pieces();
            if self.answers.bytes >= min_bytes {
                // These records will be sent, so other fetches of the client must not count on the same part
                // of its limit.
                self.wait_policy = self.wait_policy.min(WaitPolicy::ReadAvailable);
                self.charge(node, &key);
            }
            return self.pause(node, key, deadline);
        }
        node.spend_fetch_budget(self.answers.partitions.len() * FINISHED_PARTITION_BYTES);
        // Changes during each look could otherwise start the next one for ever.
        let is_overdue = self.begun.is_some() && deadline <= node.called_at();
        let nothing_asked = self.answers.partitions.is_empty();
        if self.wait_policy == WaitPolicy::UntilDeadline
            && !is_overdue
            && !nothing_asked
            && !self.answers.is_complete(min_bytes)
            && let Some(found) = read::too_little(&self.plan, &self.answers, min_bytes)
        {
            return self.wait(node, key, deadline, found);
        }
        self.charge(node, &key);
        respond(node, &key, self);
    }

    /// Waits for more records than this look has found.
    fn wait(self, node: &mut Node, key: RequestKey, deadline: Instant, found: Vec<Found>) {
        let Self { plan, since, answers, .. } = self;
        let is_downloading = answers.partitions.iter().any(|answer| answer.is_downloading);
        let awaited = if is_downloading { Awaited::Download { since } } else { Awaited::Records { since } };

        let mut end = deadline;
        if let Some(crowd) = node.crowd() {
            let is_idle =
                answers.bytes == 0 && !is_downloading && node.is_idle_consumer(&key, plan.positions());
            let length = if is_idle && key.version >= LONGER_WAITS_FROM {
                WaitLength::Longer
            } else {
                WaitLength::AsAsked
            };
            end = crowd.end_of_wait(key.admitted, deadline, length);
        }

        let partitions = plan.partitions();
        let session = plan.continues();
        let fetch = Box::new(Unfinished { plan, found, has_added_wait: end > deadline });
        node.park_fetch(FetchWait { key, deadline, end, awaited, partitions, session, fetch });
    }

    fn pause(self, node: &mut Node, key: RequestKey, deadline: Instant) {
        let read_bytes = self.answers.bytes;
        let awaited = self.begun.map_or(Awaited::FirstTurn, |begun| Awaited::NextTurn { begun, read_bytes });
        let partitions = Vec::new();
        let session = self.plan.continues();
        let fetch = Box::new(self);
        node.park_fetch(FetchWait { key, deadline, end: deadline, awaited, partitions, session, fetch });
    }

    fn charge(&mut self, node: &mut Node, key: &RequestKey) {
        node.charges().charge_fetch(key, self.answers.bytes - self.charged_bytes);
        self.charged_bytes = self.answers.bytes;
    }
}

/// The largest size of a response, and the size that it waits for.
fn bounds(node: &Node, key: &RequestKey, plan: &FetchPlan, charged_bytes: usize) -> (usize, usize) {
    // A client that has not read its earlier responses gets less, and so does one with a low limit. The first
    // batch is whole even then, unless the client has exceeded its limit.
    let room = node.answer_room(key).min(node.fetch_quota_bytes(key).saturating_add(charged_bytes));
    let max_bytes = plan.max_bytes.min(room);
    // Without any room it still waits for a record: otherwise all consumers at the end of their logs would
    // ask without a pause.
    (max_bytes, plan.min_bytes.min(max_bytes.max(1)))
}

/// The session id of the response, 0 for none, and whether it contains each partition.
struct Named {
    session_id: i32,
    partitions: Vec<bool>,
}

/// Updates the session with the response.
///
/// # Errors
/// INVALID_FETCH_SESSION_EPOCH if the session has continued without this response.
fn name(node: &mut Node, key: &RequestKey, plan: &FetchPlan, answers: &Answers) -> Result<Named, ErrorCode> {
    let all = vec![true; answers.partitions.len()];
    match plan.session {
        PlanSession::None => Ok(Named { session_id: 0, partitions: all }),
        PlanSession::Begins { asked_at, topic_keys } => {
            let asked = plan.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| SessionPartition {
                    topic: topic.key.clone(),
                    asked: partition.asked.clone(),
                })
            });
            let partitions = asked.zip(answers.partitions.iter().map(Answer::seen)).collect();
            let id = node.begin_fetch_session(key, asked_at, topic_keys, partitions);
            Ok(Named { session_id: id.map_or(0, |id| id.0), partitions: all })
        }
        PlanSession::Continues { id, epoch } => {
            let seen: Vec<_> = answers.partitions.iter().map(Answer::seen).collect();
            let partitions = node.fetch_sessions_mut()?.answer(id, epoch, &seen)?;
            Ok(Named { session_id: id.0, partitions })
        }
    }
}

fn respond(node: &mut Node, key: &RequestKey, look: Look) {
    let Look { plan, mut answers, begun, .. } = look;
    let named = match name(node, key, &plan, &answers) {
        Ok(named) => named,
        Err(error_code) => {
            refuse_session(node, key, plan.continues().map_or(0, |id| id.0), error_code);
            return;
        }
    };
    node.note_fetched(key, answers.fetched(&plan));
    if answers.bytes > 0 {
        node.note_delivered(key, answers.delivered(&plan));
    }
    let is_copied = answers.has_single_pieces() && (begun.is_none() || answers.bytes <= COPIED_BYTES_MAX);
    let moved = (!is_copied).then(|| answers.take_pieces());
    let mut copied = answers.pieces();
    let mut found = answers.partitions.iter().zip(&named.partitions);
    let leader_epoch = node.partitions().leader_epoch().0;
    let mut node_endpoints: Vec<NodeEndpoint<'_>> = Vec::new();
    let mut responses = Vec::with_capacity(plan.topics.len());
    for topic in &plan.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for (asked, (answer, is_named)) in topic.partitions.iter().zip(found.by_ref()) {
            if !is_named {
                continue;
            }
            let stale = matches!(answer.error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch);
            let records = if answer.bytes > 0 { copied.next().unwrap_or_default() } else { &[] };
            let mut data = partition_data(asked.asked.partition, answer, records);
            if stale
                && key.version >= ENDPOINTS_FROM
                && let Some(leader) =
                    asked.found.ok().and_then(|partition| node.partitions().leader(key, partition))
            {
                data.current_leader = LeaderIdAndEpoch { leader_id: leader.id, leader_epoch };
                add_endpoint(&mut node_endpoints, leader);
            }
            partitions.push(data);
        }
        if partitions.is_empty() && plan.continues().is_some() {
            continue;
        }
        let (topic, topic_id) = topic.name_and_id();
        responses.push(FetchableTopicResponse { topic, topic_id, partitions });
    }
    if answers.are_settled() {
        node.waive_proof(key);
    }
    let session_id = named.session_id;
    let response = FetchResponse { session_id, responses, node_endpoints, ..FetchResponse::default() };
    let Some(pieces) = moved else { return node.respond(key, &response) };
    let named = answers.partitions.iter().zip(&named.partitions).filter(|(_, is_named)| **is_named);
    let sizes: Vec<usize> = named.map(|(answer, _)| answer.bytes).collect();
    node.respond_with_records(key, &response, &sizes, pieces);
}

/// Adds the address of a leader that the response names, once.
fn add_endpoint<'a>(endpoints: &mut Vec<NodeEndpoint<'a>>, Broker { id, host, port }: Broker<'a>) {
    if endpoints.iter().all(|endpoint| endpoint.node_id != id) {
        endpoints.push(NodeEndpoint { node_id: id, host, port, rack: None });
    }
}

fn partition_data<'a>(index: i32, answer: &Answer, records: &'a [u8]) -> PartitionData<'a> {
    PartitionData {
        partition_index: index,
        error_code: answer.error,
        high_watermark: answer.high_watermark,
        last_stable_offset: answer.last_stable_offset,
        log_start_offset: answer.log_start_offset,
        // Readers of committed records want a list even if it is empty, others none.
        aborted_transactions: answer.aborted.as_ref().map(|aborted| aborted.iter().map(to_wire).collect()),
        records: Some(records),
        diverging_epoch: answer.diverging.map_or_else(EpochEndOffset::default, |(epoch, end)| {
            EpochEndOffset { epoch: epoch.0, end_offset: end.0 }
        }),
        ..PartitionData::default()
    }
}

fn to_wire(aborted: &milepost_log::AbortedTransaction) -> AbortedTransaction {
    AbortedTransaction { producer_id: aborted.producer_id.0, first_offset: aborted.first_offset.0 }
}
