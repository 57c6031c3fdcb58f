//! Lets all coordinators commit the starts of new partitions, in turns. The partitions are added only when
//! every start is durable, so no crash leaves a partition without them.

use milepost_config::PlantedBug;
use milepost_coordinator::Refusal as ShardRefusal;
use milepost_groups::{CommitStarts, Reply, Starts, StartsPosition};
use milepost_model::{Instant, PartitionIndex, TopicId};
use milepost_wire::ErrorCode;

use super::grow_after_starts;
use crate::errors::Refusal;
use crate::node::Node;
use crate::node::parking::Paged;
use crate::request::{Context, Handled};
use crate::schedule::coordinators::GroupResults;
use crate::schedule::parked::Purpose;

/// How far a request has come.
struct Starting {
    /// The topics, each with the number of partitions that it will have.
    topics: Vec<(TopicId, i32)>,
    /// The shards that are not complete.
    shards: Vec<(PartitionIndex, StartsPosition)>,
    deadline: Instant,
}

/// Commits the starts, and then adds the partitions.
pub(super) fn commit(
    node: &mut Node,
    context: Context<'_>,
    topics: Vec<(TopicId, i32)>,
    deadline: Instant,
) -> Handled {
    let shards =
        (0..node.group_shard_count()).map(|shard| (PartitionIndex(shard), StartsPosition::default()));
    Starting { topics, shards: shards.collect(), deadline }.next_part(node, context)
}

impl Starting {
    /// `answers` has the order of the shards.
    fn on_answers(mut self, node: &mut Node, context: Context<'_>, answers: GroupResults) -> Handled {
        let may_wait = node.is_owner() && context.now.monotonic < self.deadline;
        let mut is_any_loading = false;
        for ((shard, position), answer) in std::mem::take(&mut self.shards).into_iter().zip(answers) {
            match answer {
                Ok(Reply::CommitStarts(Starts::Complete)) => {}
                Ok(Reply::CommitStarts(Starts::Continue(next))) => self.shards.push((shard, next)),
                Ok(Reply::CommitStarts(Starts::NoMemory)) => {
                    let refusal = refusal(ErrorCode::PolicyViolation, "the server is short of memory");
                    return self.end(node, context, &Err(refusal));
                }
                Ok(other) => panic!("a coordinator answered a request for starts with {other:?}"),
                Err(_) if node.settings().planted.is(PlantedBug::RefusedStartsIgnored) => {}
                Err(ShardRefusal::Loading) if may_wait => {
                    is_any_loading = true;
                    self.shards.push((shard, position));
                }
                Err(refused) => {
                    let refusal = refusal_of_shard(node, refused);
                    return self.end(node, context, &Err(refusal));
                }
            }
        }

        if self.shards.is_empty() {
            return self.end(node, context, &Ok(()));
        }
        if is_any_loading {
            node.wait_for_load(context, self.deadline, |node, context| self.next_part(node, context));
        } else {
            node.next_turn(context, self);
        }
        Ok(())
    }

    fn end(self, node: &mut Node, context: Context<'_>, result: &Result<(), Refusal>) -> Handled {
        let started = self.topics.iter().map(|(id, _)| (*id, result.clone())).collect();
        grow_after_starts(node, context, &started, self.deadline)
    }
}

impl Paged for Starting {
    fn purpose(&self) -> Purpose {
        Purpose::DetachedWrite
    }

    fn held_bytes(&self) -> usize {
        size_of_val(&self.topics[..]) + size_of_val(&self.shards[..])
    }

    /// Each turn waits for the storage, so all of them could take longer than a hand-over may. The client
    /// asks the next owner again.
    fn next_part(self, node: &mut Node, context: Context<'_>) -> Handled {
        if !node.is_owner() || node.is_leaving() {
            return self.end(node, context, &Err(ErrorCode::NotController.into()));
        }
        let entries_max = node.turns().committed_starts.div_ceil(self.shards.len());
        let topics = self.topics.clone();
        let mut parts = Vec::new();
        for (shard, position) in &self.shards {
            parts.push((*shard, CommitStarts { topics: &topics, from: position.clone(), entries_max }));
        }
        node.commit_starts(context, parts, |node, context, answers| self.on_answers(node, context, answers));
        Ok(())
    }
}

fn refusal_of_shard(node: &Node, refused: ShardRefusal) -> Refusal {
    match refused {
        ShardRefusal::NotCoordinator if node.routing().first_group_failure().is_none() => {
            ErrorCode::NotController.into()
        }
        ShardRefusal::Loading | ShardRefusal::TimedOut | ShardRefusal::Busy => {
            ErrorCode::RequestTimedOut.into()
        }
        ShardRefusal::NoSpace => refusal(ErrorCode::KafkaStorageError, "the disk is full"),
        ShardRefusal::NotCoordinator | ShardRefusal::TooLarge | ShardRefusal::FencedProducer => refusal(
            ErrorCode::KafkaStorageError,
            "a partition of __consumer_offsets takes no commits; see the server's log, or set milepost.init.offsets.enable=false",
        ),
    }
}

fn refusal(code: ErrorCode, why: &str) -> Refusal {
    Refusal::with_message(code, format!("cannot commit the starts of the new partitions: {why}"))
}
