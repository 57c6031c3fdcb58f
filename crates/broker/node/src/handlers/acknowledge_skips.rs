//! AcknowledgeSkips (32004), version 0. It needs the rights of a commit, and waits for the history as
//! ReadHistory does.

use milepost_history::{AcknowledgedRange, Acknowledgement, Tier, TopicPartition};
use milepost_history_logs as history_logs;
use milepost_log::LogSet;
use milepost_model::{Instant, Offset, PartitionIndex, Timestamp};
use milepost_wire::ErrorCode;
use milepost_wire::messages::acknowledge_skips::{AcknowledgeSkipsRequest, AcknowledgeSkipsResponse};

use super::{Context, Handled};
use crate::errors::Refusal;
use crate::history::pages::HistoryQuery;
use crate::node::Node;
use crate::request::RequestKey;
use crate::schedule::fetches::{Awaited, FetchWait, UnfinishedFetch, WaitPolicy};

/// How long a request waits for its acknowledgement to become durable, in milliseconds.
const TIMEOUT_MS: u64 = 5_000;

pub(crate) fn handle(
    node: &mut Node,
    context: Context<'_>,
    request: &AcknowledgeSkipsRequest<'_>,
) -> Handled {
    let acknowledged =
        permitted(node, context, request).and_then(|acknowledgement| node.acknowledge(&acknowledgement));
    if let Err(refusal) = acknowledged {
        refuse(node, context.key, &refusal);
        return Ok(());
    }

    // The response waits until the acknowledgement is durable. A query that matches no event tells when the
    // history is current.
    let empty_query = HistoryQuery {
        tier: Tier::Events,
        from: Timestamp(i64::MAX),
        offset: None,
        groups: None,
        topics: None,
        sweep: None,
    };
    let deadline = context.now.monotonic.plus_ms(TIMEOUT_MS);
    Box::new(PendingAcknowledgement(empty_query)).read_again(
        node,
        context.key.clone(),
        deadline,
        WaitPolicy::UntilDeadline,
    );
    Ok(())
}

/// Checks the client's rights and the size of the request, and returns the acknowledgement to record.
fn permitted(
    node: &Node,
    context: Context<'_>,
    request: &AcknowledgeSkipsRequest<'_>,
) -> Result<Acknowledgement, Refusal> {
    let access = node.access(context.key);
    access.group(request.group_id)?;

    let ranges_max = Acknowledgement::RANGES_MAX;
    let bytes_max = Acknowledgement::TEXT_BYTES_MAX;
    let count = request.ranges.len();
    let bytes = request.user.len().max(request.reason.len());
    if count > ranges_max || bytes > bytes_max {
        let why = format!(
            "the request has {count} ranges and a text of {bytes} bytes; send at most {ranges_max} and {bytes_max}"
        );
        return Err(Refusal::with_message(ErrorCode::InvalidRequest, why));
    }

    let mut ranges = Vec::new();
    for range in &request.ranges {
        // A topic that is gone has no skips.
        if node.metadata().topic(access.topic(range.topic)?).is_ok() {
            let partition = TopicPartition::new(range.topic, PartitionIndex(range.partition));
            ranges.push(AcknowledgedRange {
                partition,
                from: Some(Offset(range.first_offset)),
                to: Offset(range.end_offset),
            });
        }
    }
    if ranges.is_empty() && count > 0 {
        return Err(Refusal::with_message(
            ErrorCode::InvalidRequest,
            "the topics are gone, so their skips have ended".to_owned(),
        ));
    }

    Ok(Acknowledgement {
        group: request.group_id.into(),
        time: context.now.wall,
        until: Some(Timestamp(request.until_timestamp).min(context.now.wall)),
        user: format!("{} ({})", context.key.session.principal.as_str(), request.user),
        reason: request.reason.to_owned(),
        ranges,
    })
}

/// A request that waits, like a fetch, until the history is current and so holds its acknowledgement.
struct PendingAcknowledgement(HistoryQuery);

impl UnfinishedFetch<Node> for PendingAcknowledgement {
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
        let may_wait = policy == WaitPolicy::UntilDeadline && node.called_at() < deadline;
        match node.read_history(&key, &mut self.0, may_wait) {
            Ok(page) if page.is_current => node.respond(&key, &AcknowledgeSkipsResponse::default()),
            Ok(page) if may_wait && page.is_worth_waiting => {
                let awaited = Awaited::Download { since: node.fetch_waits().last_wake() };
                let partitions = vec![history_logs::partition(Tier::Events)];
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
            Ok(_) => refuse(node, &key, &ErrorCode::RequestTimedOut.into()),
            Err(refusal) => refuse(node, &key, &refusal),
        }
    }
}

fn refuse(node: &Node, key: &RequestKey, refusal: &Refusal) {
    let error_code = refusal.code;
    let error_message = refusal.message.as_deref();
    node.respond(key, &AcknowledgeSkipsResponse { error_code, error_message, ..Default::default() });
}
